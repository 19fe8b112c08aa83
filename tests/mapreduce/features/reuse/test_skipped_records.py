"""A result that lacks skipped records is not reused by a run that may not skip them."""

import pytest

from mapreduce import Job, Mapper, Step


@pytest.mark.max_cases(slow=1)
@pytest.mark.slow
@pytest.mark.parametrize("later_steps", [0, 1])
def test_later_stages_run_again_with_the_record_that_was_skipped(tmp_path, later_steps):
    class Fetch(Mapper):
        def map(self, key, line):
            # Reuse can't detect this outage, just as with a real web service.
            if (tmp_path / f"outage-{line}").exists():
                raise ConnectionError
            yield "lines", 1

    def run(limit):
        steps = [Step(mapper=Fetch, reducer="sum"), *[Step(reducer="sum")] * later_steps]
        job = Job("count", inputs=tmp_path / "in", steps=steps, skip_bad_records=limit)
        return list(job.run(reuse=True))

    (tmp_path / "in").write_text("a\nb\nc\n")
    (tmp_path / "outage-b").touch()
    assert run(limit=1) == [("lines", 2)]
    (tmp_path / "outage-b").unlink()
    assert run(limit=0) == [("lines", 3)]
