"""A run deletes the parts that it has restored from the cache but can't use."""

import os
import shutil
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import pytest

from mapreduce.data.outputs import Part
from mapreduce.data.outputs.folder import FolderOutput
from mapreduce.features.reuse.contract import Wanted
from mapreduce.features.reuse.local.cache import LocalCache
from tests.mapreduce.features.reuse.here import LocalPlace
from tests.mapreduce.features.reuse.rows import RunResult

pytestmark = pytest.mark.slow

JOB = """
import mapreduce, pathlib
class MyMapper(mapreduce.Mapper):
    def map(self, key, name): yield name, 1
class MyReducer(mapreduce.Reducer):
    def reduce(self, name, values):
        text = pathlib.Path(name + ".txt").read_text()
        self.context.emit(name, text, to="copies")
        yield name, text
job = mapreduce.Job(
    "texts", mapper=MyMapper, reducer=MyReducer, reducers=2, outputs={"copies": "text"}
)
"""
NAMES = "abcdef"


@pytest.fixture(autouse=True)
def project(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Create the job, an input file of names, and a file that the reducer reads for each name."""
    monkeypatch.chdir(tmp_path)
    Path("job.py").write_text(JOB)
    Path("names").write_text("\n".join(NAMES))
    for name in NAMES:
        Path(f"{name}.txt").write_text(f"old {name}")


@pytest.fixture
def leftovers(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """Return a list to which each commit adds the temporary files that it does not publish.

    The files must be listed before the commit, because the commit deletes their folder.
    """
    unused: list[str] = []
    commit = FolderOutput.commit

    def record_and_commit(output: FolderOutput, parts: Sequence[Part], *args: Any) -> None:
        published = {Path(output.written(part)).name for part in parts}
        unused.extend(set(output.names_in(output.own_folder)) - published)
        commit(output, parts, *args)

    monkeypatch.setattr(FolderOutput, "commit", record_and_commit)
    return unused


def run(*flags: str) -> RunResult:
    flags = "--reuse", *flags
    return LocalPlace("--runner", "inline").run(Path("job.py").resolve(), Path("names"), flags)


def damage_last_part(cache: Path) -> Path:
    """Change the last byte of one reduce task's cache entry, and return the entry's path."""
    [entry] = (path for path in cache.iterdir() if b"a\told a\n" in path.read_bytes())
    status = entry.stat()
    entry.write_bytes(entry.read_bytes()[:-1] + b"!")
    os.utime(entry, ns=(status.st_atime_ns, status.st_mtime_ns))  # the mtime is the expiry time
    return entry


def test_restored_parts_are_deleted_if_a_later_part_of_the_step_is_damaged(
    cache: Path, leftovers: list[str]
) -> None:
    """Both the damaged entry's first part and the other reduce task's parts were restored."""
    first = run()
    damage_last_part(cache)
    second = run()
    assert (second.tasks, second.files) == ([0, 1], first.files)
    assert leftovers == []


def test_damaged_entry_is_removed_even_if_no_new_entry_can_be_saved(
    cache: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    run()
    entry = damage_last_part(cache)

    def fail(*_: object) -> None:
        raise OSError("the disk has failed")

    monkeypatch.setattr(LocalCache, "save", fail)
    assert run().tasks == [0, 1]
    assert not entry.exists()


def test_restored_parts_are_deleted_if_another_run_replaced_their_entry_with_a_stale_one(
    cache: Path, tmp_path: Path, leftovers: list[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    run()
    stale_cache = shutil.copytree(cache, tmp_path / "stale")
    Path("a.txt").write_text("new a")
    expected = run().files
    restore = LocalCache.restore

    def replace_entries_and_restore(self: LocalCache, wanted: Sequence[Wanted]) -> Any:
        shutil.copytree(stale_cache, cache, dirs_exist_ok=True)
        return restore(self, wanted)

    monkeypatch.setattr(LocalCache, "restore", replace_entries_and_restore)
    last = run()
    assert (last.tasks, last.files) == ([0, 1], expected)
    assert leftovers == []


def test_reuse_check_deletes_the_parts_that_it_restored_for_comparison(
    leftovers: list[str],
) -> None:
    run()
    assert run("--reuse-check").tasks == [1, 1]
    assert leftovers == []
