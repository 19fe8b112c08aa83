"""Tests that a task's context records whether user code read run-specific names, like `task`."""

import pytest

from mapreduce import Executable, Job, Reducer

pytestmark = pytest.mark.slow


class SumAll(Reducer):
    def reduce_all(self, groups):
        return ((key, sum(values)) for key, values in groups)


class SumWithName(SumAll):
    def setup(self):
        # The attribute name is computed, so that the code analysis for reuse cannot find it.
        getattr(self.context, "".join(["ta", "sk"]))


@pytest.mark.max_cases(slow=1)
@pytest.mark.parametrize(
    ("mapper", "combiner", "is_reused"),
    [
        (lambda line: [(line, 1)], SumAll, True),
        (Executable("cat"), Executable("cat"), True),
        (lambda line: [(line, 1)], SumWithName, False),
    ],
)
def test_combiner_prevents_reuse_only_if_it_reads_the_task_name(
    tmp_path, mapper, combiner, is_reused
):
    (tmp_path / "in").write_text("a\nb\n")
    job = Job("combine", mapper=mapper, combiner=combiner, reducer="list", reuse=True)
    job.run(tmp_path / "in", processes=1)
    notes = job.run(tmp_path / "in", processes=1).notes
    assert any("2 of 2 tasks reused" in note.text for note in notes) == is_reused
