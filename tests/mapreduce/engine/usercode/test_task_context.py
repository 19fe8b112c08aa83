"""A task's context records which of the run's names the user's code has read."""

import pytest

from mapreduce import Executable, Job, Reducer

pytestmark = pytest.mark.slow


class SumAll(Reducer):
    def reduce_all(self, groups):
        return ((key, sum(values)) for key, values in groups)


class SumWithName(SumAll):
    def setup(self):
        getattr(self.context, "".join(["ta", "sk"]))  # Reuse cannot find this name in the code.


@pytest.mark.parametrize(
    ("mapper", "combiner", "is_reused"),
    [
        (lambda line: [(line, 1)], SumAll, True),
        (Executable("cat"), Executable("cat"), True),
        (lambda line: [(line, 1)], SumWithName, False),
    ],
)
def test_combiner_prevents_reuse_only_by_reading_a_name(tmp_path, mapper, combiner, is_reused):
    (tmp_path / "in").write_text("a\nb\n")
    job = Job("combine", mapper=mapper, combiner=combiner, reducer="list", reuse=True)
    job.run(tmp_path / "in", processes=1)
    notes = job.run(tmp_path / "in", processes=1).notes
    assert any("2 of 2 tasks reused" in note.text for note in notes) == is_reused
