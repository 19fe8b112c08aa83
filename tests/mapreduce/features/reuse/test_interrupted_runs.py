"""Runs that fail, are interrupted or crash keep their finished tasks for reuse."""

import signal
import subprocess
import sys
import time
from pathlib import Path

import pytest

from mapreduce.features.reuse import reuser
from mapreduce.features.reuse.local.cache import LocalCache
from mapreduce.features.reuse.local.cache_folder import CacheFolder
from tests.mapreduce.features.reuse.here import LocalPlace
from tests.mapreduce.features.reuse.rows import ALL, CLASSES, FILES, Failed, Project, hidden_path
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow

RUNNERS = [("--runner", "inline"), ("--processes", "1")]
LAST_LINE = "of finished work is kept for a day: to continue, run the job again with --reuse"


@pytest.fixture
def all_work_is_much(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(reuser, "WORTH_KEEPING_S", 0)


@pytest.fixture(params=RUNNERS, ids=["inline", "local"])
def project(request: pytest.FixtureRequest, tmp_path: Path) -> Project:
    return Project(tmp_path, LocalPlace(*request.param), CLASSES)


def test_short_run_without_reuse_caches_nothing_even_if_it_fails(
    project: Project, cache: Path
) -> None:
    project.outage.touch()
    with pytest.raises(Failed) as failure:
        project.run_plainly()
    assert "kept" not in str(failure.value).replace(str(cache.parents[2]), "")
    assert not cache.parents[1].exists()


@pytest.mark.usefixtures("all_work_is_much")
def test_long_run_without_reuse_caches_nothing_if_it_succeeds(
    project: Project, cache: Path
) -> None:
    project.run_plainly()
    assert not cache.parents[1].exists()


@pytest.mark.max_cases(slow=1)
@pytest.mark.usefixtures("all_work_is_much")
def test_a_long_run_that_fails_keeps_its_maps_for_a_day(project: Project, cache: Path) -> None:
    project.outage.touch()
    with pytest.raises(Failed, match=LAST_LINE):
        project.run_plainly()
    hours = {round((file.stat().st_mtime - time.time()) / 3600) for file in cache.iterdir()}
    assert hours == {24}
    project.outage.unlink()
    assert project.run().tasks == [1, 2, 1, 1]


@pytest.mark.max_cases(slow=1)
@pytest.mark.usefixtures("all_work_is_much")
def test_fixing_a_typo_in_the_last_reducer_reruns_only_that_reducer(project: Project) -> None:
    project.edit("sorted(words)", "sortde(words)")
    with pytest.raises(Failed, match=LAST_LINE):
        project.run_plainly()
    project.edit("sortde", "sorted")
    assert project.run().tasks == [0, 0, 0, 1]


@pytest.mark.max_cases(slow=1)
@pytest.mark.usefixtures("all_work_is_much")
def test_work_on_a_file_that_was_rewritten_during_the_run_is_not_kept(project: Project) -> None:
    rewrite = (
        f"book = {hidden_path(project.book('b0'))}; "
        "old = os.stat(book); Path(book).write_text('TO be w0\\n'); "
        "os.utime(book, ns=(old.st_atime_ns, old.st_mtime_ns)); raise OSError"
    )
    project.edit("raise OSError", rewrite)
    project.outage.touch()
    with pytest.raises(Failed):
        project.run_plainly()
    project.outage.unlink()
    assert project.run().tasks == [2, 2, 1, 1]


@pytest.mark.max_cases(slow=1)
@pytest.mark.usefixtures("all_work_is_much")
@pytest.mark.parametrize("flags", [(), ("--reuse",)])
def test_work_is_not_kept_if_a_side_file_was_edited_during_the_run(
    project: Project, flags: tuple[str, ...]
) -> None:
    side = project.source.with_name("side.txt")
    side.write_text("old")
    project.edit("raise OSError", f"Path({str(side)!r}).write_text('new'); raise OSError")
    project.outage.touch()
    with pytest.raises(Failed):
        project.run_plainly("--file", str(side), *flags)
    project.outage.unlink()
    side.write_text("old" if flags else "new")
    assert project.run("--file", str(side)).tasks == ALL


def test_run_with_a_record_limit_neither_reuses_nor_caches_results(
    tmp_path: Path, cache: Path, all_work_is_much: None
) -> None:
    project = Project(tmp_path, LocalPlace("--runner", "inline", "--limit", "2"), CLASSES)
    with pytest.raises(Failed, match="a limit of records can't reuse"):
        project.run()
    project.edit("sorted(words)", "sortde(words)")
    with pytest.raises(Failed, match="sortde"):
        project.run_plainly()
    assert not cache.exists()


COMMAND = """
from dynamo.cli.mapreduce import main
from mapreduce.features.reuse import reuser
reuser.WORTH_KEEPING_S = reuser.BATCH_S = 1e-9
main()
"""


def saved_maps() -> int:
    folder = CacheFolder.default()
    names = [path.name for path in folder.path.glob("?" * 64)]
    results = LocalCache(folder, store=None, run=None).find(names)
    return sum(bool(result.pieces) for result in results.values())


@pytest.mark.max_cases(slow=1)
@pytest.mark.parametrize(("ending", "flags"), [(signal.SIGINT, ()), (signal.SIGKILL, ("--reuse",))])
def test_after_ctrl_c_or_a_crash_only_unfinished_tasks_run(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, ending: int, flags: tuple[str, ...]
) -> None:
    monkeypatch.setenv("TMPDIR", str(tmp_path))  # A crashed run leaves temporary folders behind.
    project = Project(tmp_path, LocalPlace("--processes", "1"), CLASSES)
    hanging = tmp_path / "hanging"
    project.edit("import os", "import os, time")
    project.edit(
        'raise OSError("outage")', f"Path({hidden_path(hanging)}).touch(); time.sleep(600)"
    )
    project.outage.touch()
    arguments = "run", project.source, project.inputs, "-o", tmp_path / "out", "--processes", "1"
    command = [sys.executable, "-c", COMMAND, *map(str, arguments), "--no-combine-files", *flags]
    with subprocess.Popen(command, stderr=subprocess.PIPE, text=True) as process:
        try:
            wait_until(hanging.exists, "the last map has begun")
            if ending == signal.SIGKILL:
                wait_until(lambda: saved_maps() == FILES - 1, "the other maps are saved")
        finally:
            process.send_signal(ending)
        printed = process.communicate()[1]
    if ending == signal.SIGINT:
        assert (process.returncode, LAST_LINE in printed.splitlines()[-1]) == (1, True)
    project.outage.unlink()
    ran = project.run()
    assert ran.summary["steps"][0]["map"]["reused"] == FILES - 1
