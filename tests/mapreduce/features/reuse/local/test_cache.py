"""The local reuse cache with corrupt entries, limits, a full disk and concurrent runs."""

import errno
import os
import shutil
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest
from click.testing import CliRunner

from dynamo.cli.mapreduce import main
from mapreduce import Job
from mapreduce.features.reuse.fingerprints import digest
from mapreduce.features.reuse.local.cache_folder import CacheFolder, Limits
from tests.mapreduce.features.reuse.here import LocalPlace
from tests.mapreduce.features.reuse.rows import ALL, CLASSES, NONE, Failed, Project


@pytest.fixture
def project(tmp_path: Path) -> Project:
    return Project(tmp_path, LocalPlace("--runner", "inline"), CLASSES)


DAMAGES = {
    "removed": Path.unlink,
    "emptied": lambda file: file.write_bytes(b""),
    "zeroed": lambda file: file.write_bytes(bytes(file.stat().st_size)),
    "cut": lambda file: file.write_bytes(file.read_bytes()[:-3]),
    "flipped": lambda file: file.write_bytes(
        (old := file.read_bytes())[:-1] + bytes([old[-1] ^ 1])
    ),
}


@pytest.mark.max_cases(slow=2)
@pytest.mark.guarantee("an entry of the cache is damaged")
@pytest.mark.slow
@pytest.mark.parametrize("damage", DAMAGES)
def test_corrupt_cache_entries_are_recomputed_and_replaced(
    project: Project, cache: Path, damage: str
) -> None:
    project.run()
    for file in cache.iterdir():
        status = file.stat()
        DAMAGES[damage](file)
        if file.exists():
            os.utime(file, ns=(status.st_atime_ns, status.st_mtime_ns))
    assert project.run().tasks == ALL
    assert project.run().tasks == NONE


@pytest.mark.long
def test_unchanged_job_needs_only_the_cache_entries_of_its_final_output(
    project: Project, cache: Path, tmp_path: Path
) -> None:
    project.run()
    saved = shutil.copytree(cache, tmp_path / "saved")
    runs = []
    for file in sorted(saved.iterdir()):
        shutil.copytree(saved, cache, dirs_exist_ok=True)
        (cache / file.name).unlink()
        runs.append(project.run().tasks)
    assert sorted(runs) == [*[NONE] * (len(runs) - 1), [0, 0, 0, 1]]


def test_cache_entry_copied_to_another_name_is_rejected(cache: Path) -> None:
    CacheFolder(cache, Limits()).write("a", "job", [b"data"], 4, None)
    shutil.copy2(cache / "a", cache / "b")
    with pytest.raises(OSError, match="damaged"):
        CacheFolder(cache, Limits()).read("b")


def test_cache_size_limit_never_evicts_entries_of_the_current_run(cache: Path) -> None:
    def written(folder: CacheFolder, name: str) -> bool:
        return folder.write(name * 64, "job", [bytes(1000)], 1000, None)

    limits = Limits(size_bytes=3500)
    assert all(written(CacheFolder(cache, limits), name) for name in "abc")
    folder = CacheFolder(cache, limits)
    folder.touch("a" * 64)
    assert [written(folder, name) for name in "def"] == [True, True, False]
    assert sorted(file.name[0] for file in cache.iterdir()) == ["a", "d", "e"]


@pytest.mark.slow
def test_trimming_and_clearing_keep_foreign_files(project: Project, cache: Path) -> None:
    cache.mkdir(parents=True, exist_ok=True)
    (cache / "CACHEDIR.TAG").touch()
    project.run()
    assert CacheFolder(cache, Limits()).clear()
    assert [file.name for file in cache.iterdir()] == ["CACHEDIR.TAG"]


def test_cache_files_expire_after_their_ttl_or_the_age_limit(
    cache: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    folder, now = CacheFolder(cache, Limits(age_s=1000)), time.time()
    for name, ttl_s in (("kept", 100), ("restored", 100), ("saved", None)):
        folder.write(digest(name), name, [b"data"], 4, ttl_s)
    folder.touch(digest("restored"))
    for later_s, left in ((50, 3), (500, 2), (5000, 0)):
        monkeypatch.setattr(time, "time", lambda later_s=later_s: now + later_s)
        assert len(folder.usage()) == len(list(cache.iterdir())) == left


def test_open_cache_file_remains_readable_after_removal(cache: Path) -> None:
    folder = CacheFolder(cache, Limits())
    folder.write(digest("a"), "one", [bytes(1 << 20), b"end"], 1 << 20, None)
    folder.write(digest("b"), "other", [b"data"], 4, None)
    frames = folder.read(digest("a"))
    assert folder.clear("one") > 1 << 20
    assert list(frames)[-1] == b"end"
    assert [usage.job for usage in folder.usage()] == ["other"]


@pytest.mark.parametrize("levels_above", [0, 2])
def test_deleted_cache_folder_is_created_again_with_all_its_capacity(cache, levels_above):
    folder = CacheFolder(cache, Limits(size_bytes=1500))
    assert folder.write(digest("a"), "job", [bytes(1000)], 1000, None)
    shutil.rmtree([cache, *cache.parents][levels_above])
    assert folder.write(digest("b"), "job", [bytes(1000)], 1000, None)
    assert list(folder.read(digest("b"))) == [bytes(1000)]
    assert cache.stat().st_mode & 0o777 == 0o700


def test_deleting_the_cache_folder_during_a_write_loses_only_that_file(cache):
    def frames():
        shutil.rmtree(cache)
        yield b"lost"

    folder = CacheFolder(cache, Limits())
    folder.write(digest("a"), "job", frames(), 4, None)
    assert folder.write(digest("b"), "job", [b"data"], 4, None)
    assert [file.name for file in cache.iterdir()] == [digest("b")]


def test_missing_source_of_a_cache_file_is_an_error(cache, tmp_path):
    frames = map(Path.read_bytes, [tmp_path / "missing"])
    with pytest.raises(FileNotFoundError):
        CacheFolder(cache, Limits()).write(digest("a"), "job", frames, 4, None)


@pytest.mark.slow
def test_run_succeeds_and_warns_if_the_cache_is_too_small(
    project: Project, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("MAPREDUCE_CACHE_MIB", "0.001")
    assert "the cache has no room" in project.run().notes


@pytest.mark.slow
def test_a_run_succeeds_and_warns_if_the_disk_is_full(
    project: Project, cache: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def full(*_: Any) -> Any:
        yield b"some bytes fit"
        raise OSError(errno.ENOSPC, "No space left on device")

    monkeypatch.setattr("mapreduce.features.reuse.local.cache.LocalCache._frames", full)
    assert "could not be saved: [Errno 28] No space left" in project.run().notes
    assert not list(cache.glob("writing-*"))
    assert project.run().tasks == ALL


@pytest.mark.slow
def test_run_succeeds_and_warns_if_the_cache_folder_cannot_be_created(
    project: Project, cache: Path
) -> None:
    cache.parents[1].write_text("a file")
    assert "could not be saved" in project.run().notes


def test_invalid_cache_age_limit_is_refused(
    project: Project, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("MAPREDUCE_CACHE_DAYS", "soon")
    with pytest.raises(Failed, match=r"MAPREDUCE_CACHE_DAYS must be a number .* not 'soon'"):
        project.run()


@pytest.mark.long
def test_concurrent_runs_give_correct_results_while_the_cache_is_cleared(project: Project) -> None:
    job = Job("copy", reducers=2, combine_files=False)
    expected = list(job.run(project.inputs, runner="inline"))
    with ThreadPoolExecutor(3) as threads:
        runs = [threads.submit(job.run, project.inputs, processes=1, reuse=True) for _ in range(6)]
        for run in runs:
            assert list(run.result()) == expected
            CacheFolder.default().clear()


@pytest.mark.slow
def test_dry_run_reports_which_tasks_would_run_and_changes_nothing(
    tmp_path: Path, cache: Path
) -> None:
    project = Project(tmp_path, LocalPlace("--processes", "1"), CLASSES)

    def dry_run() -> list[str]:
        arguments = "run", project.source, project.inputs, "-o", tmp_path / "dry", "--dry-run"
        before = {file: file.stat().st_ctime_ns for file in cache.glob("*")}
        result = CliRunner().invoke(main, [*map(str, arguments), "--no-combine-files"])
        assert {file: file.stat().st_ctime_ns for file in cache.glob("*")} == before
        assert not (tmp_path / "dry").exists()
        return result.output.splitlines()

    project.run()
    project.edit('" ".join', '",".join')
    first, second = dry_run()
    assert first.startswith("step 1 (Words, Sum): no task would run: 8 are reused")
    assert second.endswith("would run: `listed` in words.py changed")
    project.book("a").write_text("new\n")
    expected = f"1 of 7 map tasks and 2 of 2 reduce tasks would run: {project.book('a')} is new"
    assert dry_run()[0].endswith(expected)


@pytest.mark.parametrize(("hours", "is_kept"), [(23, True), (25, False)])
def test_unfinished_file_is_deleted_after_a_day(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, hours: int, is_kept: bool
) -> None:
    unfinished = tmp_path / "writing-abcd1234"
    unfinished.touch()
    later = time.time() + hours * 3600
    monkeypatch.setattr(time, "time", lambda: later)
    CacheFolder(tmp_path, Limits()).trim()
    assert unfinished.exists() == is_kept
