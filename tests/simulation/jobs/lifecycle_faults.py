"""Faults that tests inject into the lifecycle of a simulated run."""

DEPOSES = {"dead": False, "deposed": True}


def without(request, answer=lambda request: None):
    """The lifecycle leaves out every such request, and assumes an answer."""

    def skipped(self):
        return answer(self)
        yield

    return request, "__iter__", skipped
