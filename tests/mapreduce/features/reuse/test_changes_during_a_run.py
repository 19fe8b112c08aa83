"""No result is saved if something that it depends on has changed while the job ran."""

from pathlib import Path

import pytest

from mapreduce.features.reuse import reuser
from tests.mapreduce.features.reuse.changing import CHANGES, ChangingJob
from tests.mapreduce.features.reuse.here import LocalPlace
from tests.mapreduce.features.reuse.rows import Failed

pytestmark = pytest.mark.slow


@pytest.fixture
def place(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    return LocalPlace("--runner", "inline")


@pytest.mark.max_cases(slow=2)
@pytest.mark.parametrize("name", CHANGES)
def test_results_are_not_filed_under_the_version_from_before_a_change(place, tmp_path, name):
    job = ChangingJob(tmp_path, place, name)
    assert "finished tasks could not be saved" in job.run("--reuse", changes=True).notes
    job.restore()
    assert job.rates(job.run("--reuse")) == ["old", "old"]
    assert job.run("--reuse").tasks == [0, 0]


@pytest.mark.max_cases(slow=2)
@pytest.mark.parametrize("name", CHANGES)
def test_failed_run_keeps_no_results_from_before_a_change(place, tmp_path, monkeypatch, name):
    monkeypatch.setattr(reuser, "WORTH_KEEPING_S", 0)
    job = ChangingJob(tmp_path, place, name)
    with pytest.raises(Failed, match="CalledProcessError"):
        job.run(changes=True, fails=True)
    assert job.rates(job.run("--reuse")) == ["new", "new"]


def test_temporary_file_in_a_declared_folder_is_no_change(place, tmp_path):
    job = ChangingJob(tmp_path, place, "declared folder")
    source = job.source.read_text()
    job.source.write_text(f"import tempfile\ntempfile.NamedTemporaryFile(dir='data')\n{source}")
    job.run("--reuse")
    assert job.run("--reuse").tasks == [0, 0]


def test_file_that_changes_between_two_reads_of_one_task_is_not_trusted(place):
    Path("in").write_text("line\n")
    Path("rate").write_text("old")
    Path("job.py").write_text(
        "import mapreduce, os, pathlib\n"
        "def rates(line):\n"
        "    path = pathlib.Path('RATE'.lower())\n"
        "    first = path.read_text()\n"
        "    os.system('test ! -e fla[g] || printf new | tee rat[e]')\n"
        "    return first + path.read_text()\n"
        "job = mapreduce.Dataset.read().map(rates)\n"
    )
    Path("flag").touch()
    ran = place.run(Path("job.py").resolve(), Path("in"), ["--reuse"])
    assert "rate was changed after they had read it" in ran.notes
    Path("flag").unlink()
    Path("rate").write_text("old")
    ran = place.run(Path("job.py").resolve(), Path("in"), ["--reuse"])
    assert b"".join(ran.files.values()) == b"oldold\n"
