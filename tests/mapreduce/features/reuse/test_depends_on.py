"""`depends_on` makes tasks run again after a change that reuse can't see."""

from pathlib import Path

import pytest

from mapreduce import Dataset, Job
from mapreduce.errors import JobError
from mapreduce.runners.local import inline

pytestmark = pytest.mark.slow


@pytest.fixture(autouse=True)
def files(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("tables/2024").mkdir(parents=True)
    Path("tables/2024/rates.db").write_text("old")


def reasons(depends_on):
    """Run a job with `depends_on`, and return its notes about reuse."""
    result = Dataset.range(1).write(
        "out", runner="inline", reuse=True, overwrite=True, depends_on=depends_on
    )
    return " ".join(note.text for note in result.notes if note.topic == "reuse")


@pytest.mark.max_cases(slow=2)
@pytest.mark.parametrize(
    ("given", "changed"),
    [
        ("tables/2024/rates.db", "tables/2024/rates.db"),
        ("tables/2024/rates.db", "tables/2024/rates.db-wal"),
        (Path("tables"), "tables/2024/rates.db"),
        (["v1", "tables"], "tables/2024/.new"),
        ({"rates": "tables/*/*.db"}, "tables/2024/more.db"),
        (Path("optional"), "optional"),
    ],
)
def test_changed_file_in_depends_on_reruns_the_tasks(given, changed):
    reasons(given)
    assert "had to run" not in reasons(given)
    Path(changed).write_text("new")
    assert "of depends_on" in reasons(given)


@pytest.mark.max_cases(slow=2)
@pytest.mark.parametrize(
    ("old", "new", "name"),
    [
        ("v1", "v2", "number 1"),
        ([1, {"a"}], [1, {"b"}], "number 2"),
        ({"day": 1}, {"day": 2}, "day"),
    ],
)
def test_changed_value_in_depends_on_reruns_the_tasks(old, new, name):
    reasons(old)
    assert "had to run" not in reasons(old)
    assert f"{name} of depends_on changed" in reasons(new)


def test_pickled_job_checks_its_depends_on_paths_at_run_time():
    job = Job("stored", reuse=True, overwrite=True, depends_on=Path("tables"))
    spec, code = job._pickled("range:1", output="out", as_objects=True)

    def said():
        return str(inline.run(spec, code, program=job._program(["range:1"])).notes)

    said()
    assert "had to run" not in said()
    Path("tables/2024/rates.db").write_text("new")
    assert "tables of depends_on changed" in said()


@pytest.mark.parametrize(
    ("given", "error"),
    [(reasons, "the function reasons: call it"), ([1, (n for n in ())], "number 2")],
)
def test_function_or_generator_in_depends_on_is_refused(given, error):
    with pytest.raises(JobError, match=error):
        reasons(given)
