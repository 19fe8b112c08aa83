"""Faults that tests inject into the lifecycle of a simulated run."""

DEPOSES = {"dead": False, "deposed": True}


def without(request, answer=lambda request: None):
    """Return a patch that makes the job lifecycle skip a request type and assume `answer`."""

    def skipped(self):
        return answer(self)
        yield

    return request, "__iter__", skipped
