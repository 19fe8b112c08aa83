"""A job's summary names the shuffle implementation, and both implementations give equal output."""

import pytest

from mapreduce import Job
from tests.mapreduce.conformance.jobs.common import Sum, Words
from tests.mapreduce.engine.shuffle.paths import compiled_core


@pytest.mark.max_cases(slow=1)
@pytest.mark.slow
@pytest.mark.parametrize("core", ["compiled", "python"])
def test_summary_counts_tasks_by_shuffle_implementation(core, tmp_path, monkeypatch):
    if core == "compiled":
        compiled_core()
    monkeypatch.setenv("MAPREDUCE_CORE", core)
    (tmp_path / "book.txt").write_text("to be or not to be\n")
    job = Job("words", mapper=Words, combiner=Sum, reducer=Sum)
    result = job.run(tmp_path / "book.txt", output=tmp_path / "out", processes=1)
    assert result.summary["steps"][0]["reduce"]["shuffle"] == {core: 2}
    assert (tmp_path / "out/part-00000").read_text() == "be\t2\nnot\t1\nor\t1\nto\t2\n"
