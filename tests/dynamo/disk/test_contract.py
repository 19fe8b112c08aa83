"""The contract that all `Disk` implementations share, and each one's additional guarantees."""

import signal
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path
from random import Random

import pytest

from dynamo.disk import record
from dynamo.disk.contract import (
    LARGE_BYTES,
    Disk,
    MemoryDisk,
    Write,
    copy_key,
    copy_range,
    hint_key,
    key_of_copy,
)
from dynamo.disk.local import LocalDisk
from dynamo.errors import NodeFailed
from tests.dynamo.disk.engines import ENGINES, engine_named
from tests.dynamo.disk.records import record_of
from tests.support.waiting import DEADLINE_S

Reopen = Callable[[], Disk]
"""A function that closes the disk if it is open, and reopens it."""


@pytest.fixture(params=["memory", *ENGINES])
def reopen(request: pytest.FixtureRequest, tmp_path: Path) -> Reopen:
    if request.param == "memory":
        memory = MemoryDisk()

        def open_memory() -> Disk:
            memory.close()
            return memory

        return open_memory
    engine = engine_named(request.param)
    opened: list[LocalDisk] = []

    def close() -> None:
        while opened:
            opened.pop().close()

    def open_again() -> Disk:
        close()
        opened.append(engine(tmp_path / "disk"))
        return opened[0]

    request.addfinalizer(close)
    return open_again


@pytest.fixture
def disk(reopen: Reopen) -> Disk:
    return reopen()


def everything(disk: Disk) -> list[tuple[bytes, bytes]]:
    return list(disk.scan(b"", b"\xff"))


def test_a_new_disk_is_empty(disk: Disk) -> None:
    assert disk.get(b"a") is None
    assert everything(disk) == []


def test_a_commit_puts_and_deletes(disk: Disk) -> None:
    disk.commit([Write(b"a", b"1"), Write(b"b", b"2")], sync=True)
    disk.commit([Write(b"a", None), Write(b"b", b"3"), Write(b"c", b"")], sync=False)
    assert disk.get(b"a") is None
    assert disk.get(b"b") == b"3"
    assert disk.get(b"c") == b""


def test_last_write_of_a_key_in_a_batch_wins(disk: Disk) -> None:
    disk.commit([Write(b"a", b"1"), Write(b"a", None), Write(b"b", None)], sync=True)
    disk.commit([Write(b"b", b"1"), Write(b"b", b"2")], sync=True)
    assert everything(disk) == [(b"b", b"2")]


@pytest.mark.slow
def test_disk_contents_and_sizes_match_a_dict_after_random_commits(reopen: Reopen) -> None:
    disk, chance, expected = reopen(), Random(1), {}
    keys = [copy_key(partition, name) for partition in (0, 3, 300) for name in "ab"]
    for number in range(60):
        writes = [
            Write(key, None if size < 0 else chance.randbytes(size))
            for key in chance.choices([*keys, hint_key("n2", "a")], k=3)
            for size in [chance.choice([-1, -1, 0, 100, LARGE_BYTES - 1, LARGE_BYTES])]
        ]
        disk.commit(writes, sync=False)
        expected = {k: v for k, v in {**expected, **dict(writes)}.items() if v is not None}
        if number % 20 == 19:
            disk = reopen()
        assert dict(everything(disk)) == expected
        for partition in (0, 3, 300):
            mine = [key for key in expected if key.startswith(copy_key(partition, ""))]
            size_bytes = sum(len(key) + len(expected[key]) for key in mine)
            assert disk.partition_bytes().get(partition, 0) == size_bytes


def test_outlines_have_the_versions_of_large_records_without_their_values(disk: Disk) -> None:
    large, small = record_of(bytes(LARGE_BYTES)), record_of(b"small")
    disk.commit([Write(copy_key(1, "a"), large), Write(copy_key(1, "b"), small)], sync=True)
    outline = disk.outline(copy_key(1, "a"))
    siblings = record.decode(large).siblings
    assert record.decode(outline).siblings == siblings._replace(
        versions=(siblings.versions[0]._replace(value=b""),)
    )
    assert [value for _, value in disk.outlines(*copy_range(1, "", ""))] == [outline, small]
    assert (disk.get(copy_key(1, "a")), disk.outline(copy_key(1, "c"))) == (large, None)


def test_disk_usage_grows_with_stored_data(disk: Disk) -> None:
    before = disk.usage()
    disk.commit([Write(b"a", Random(1).randbytes(100_000))], sync=True)
    assert disk.usage().used_bytes - before.used_bytes >= 100_000
    assert before.free_bytes is None or before.free_bytes > 0


def test_an_empty_commit_is_allowed(disk: Disk) -> None:
    disk.commit([], sync=True)
    disk.commit([], sync=False)
    assert everything(disk) == []


def test_scan_returns_a_half_open_range_in_byte_order(disk: Disk) -> None:
    keys = [b"b", b"a", b"a\x00", b"a\xff", b"\x80", b"aa"]
    disk.commit([Write(key, key) for key in keys], sync=True)
    assert [key for key, _ in everything(disk)] == sorted(keys)
    assert list(disk.scan(b"a\x00", b"b")) == [(key, key) for key in (b"a\x00", b"aa", b"a\xff")]
    assert list(disk.scan(b"b", b"a")) == []
    assert list(disk.scan(b"a", b"a")) == []


def test_a_scan_shows_the_disk_as_it_was_when_it_began(disk: Disk) -> None:
    disk.commit([Write(b"a", b"1"), Write(b"b", b"2")], sync=True)
    scan = disk.scan(b"a", b"z")
    assert next(scan) == (b"a", b"1")
    disk.commit([Write(b"b", None), Write(b"c", b"3")], sync=True)
    assert list(scan) == [(b"b", b"2")]


def test_committed_data_survives_close_and_reopen(reopen: Reopen) -> None:
    disk = reopen()
    disk.commit([Write(b"a", b"1"), Write(b"b", b"2")], sync=True)
    disk.commit([Write(b"b", None), Write(b"c", bytes(1 << 20))], sync=False)
    disk = reopen()
    assert everything(disk) == [(b"a", b"1"), (b"c", bytes(1 << 20))]


# Simulated power failures of MemoryDisk ----------------------------------------------------------


def test_crash_loses_exactly_the_unsynced_commits() -> None:
    disk = MemoryDisk()
    disk.commit([Write(b"a", b"1"), Write(b"b", b"1")], sync=True)
    disk.commit([Write(b"a", b"2")], sync=False)
    disk.commit([Write(b"a", b"3"), Write(b"b", None), Write(b"c", b"1")], sync=False)
    disk.crash()
    assert everything(disk) == [(b"a", b"1"), (b"b", b"1")]


def test_synced_commit_makes_earlier_commits_durable() -> None:
    disk = MemoryDisk()
    disk.commit([Write(b"a", b"1")], sync=False)
    disk.commit([Write(b"b", b"1")], sync=True)
    disk.crash()
    assert everything(disk) == [(b"a", b"1"), (b"b", b"1")]


def test_empty_synced_commit_makes_earlier_commits_durable() -> None:
    disk = MemoryDisk()
    disk.commit([Write(b"a", b"1")], sync=False)
    disk.commit([], sync=True)
    disk.crash()
    assert everything(disk) == [(b"a", b"1")]


# Crashes and errors of real storage engines -------------------------------------------------------

WRITER = """\
import sys
from pathlib import Path
from dynamo.disk.contract import Write
from tests.dynamo.disk.engines import engine_named

disk = engine_named(sys.argv[2])(Path(sys.argv[1]))
number = 0
while True:
    pair = [Write(b"left %06d" % number, b"x" * 500), Write(b"right %06d" % number, b"y" * 500)]
    disk.commit(pair, sync=number % 10 == 0)
    print(number, flush=True)
    number += 1
"""


@pytest.mark.slow
def test_commits_remain_complete_and_atomic_after_sigkill(
    engine: type[LocalDisk], tmp_path: Path
) -> None:
    folder = tmp_path / "disk"
    writer = subprocess.Popen(
        [sys.executable, "-c", WRITER, str(folder), engine.engine],
        stdout=subprocess.PIPE,
        text=True,
    )
    assert writer.stdout is not None
    committed = -1
    while committed < 300:
        committed = int(writer.stdout.readline())
    writer.send_signal(signal.SIGKILL)
    told = writer.stdout.read().splitlines()
    writer.stdout.close()
    writer.wait(timeout=DEADLINE_S)
    committed = int(told[-1]) if told else committed
    disk = engine(folder)
    left = [key.split()[1] for key, _ in disk.scan(b"left", b"lefu")]
    right = [key.split()[1] for key, _ in disk.scan(b"right", b"righu")]
    disk.close()
    assert left == right
    assert [int(number) for number in left] == list(range(len(left)))
    assert len(left) in (committed + 1, committed + 2)


def test_opening_a_folder_in_use_raises_a_clear_error(
    engine: type[LocalDisk], tmp_path: Path
) -> None:
    disk = engine(tmp_path / "disk")
    with pytest.raises(NodeFailed, match=r"can't be opened: .*stop it first"):
        engine(tmp_path / "disk")
    disk.close()


def test_folder_that_cannot_be_created_raises_a_clear_error(
    engine: type[LocalDisk], tmp_path: Path
) -> None:
    (tmp_path / "file").write_text("")
    with pytest.raises(NodeFailed, match="can't be opened"):
        engine(tmp_path / "file" / "disk")


def test_commit_that_fails_midway_changes_nothing(engine: type[LocalDisk], tmp_path: Path) -> None:
    disk = engine(tmp_path / "disk")
    disk.commit([Write(b"a", b"1")], sync=True)
    with pytest.raises(TypeError):
        disk.commit([Write(b"a", b"2"), Write(b"b", "text")], sync=True)  # type: ignore[arg-type]
    assert everything(disk) == [(b"a", b"1")]
    disk.close()


FILLER = """\
import resource, sys
from pathlib import Path
from dynamo.disk.contract import Write
from dynamo.errors import ReadOnly
from tests.dynamo.disk.engines import engine_named

disk = engine_named(sys.argv[2])(Path(sys.argv[1]))
disk.commit([Write(b"before", b"1")], sync=True)
resource.setrlimit(resource.RLIMIT_FSIZE, (100_000, 100_000))
try:
    disk.commit([Write(b"%d" % number, bytes(1000)) for number in range(1000)], sync=True)
except ReadOnly as error:
    print(error)
"""


@pytest.mark.slow
def test_commit_to_a_full_disk_raises_a_clear_error(
    engine: type[LocalDisk], tmp_path: Path
) -> None:
    folder = tmp_path / "disk"
    done = subprocess.run(
        [sys.executable, "-c", FILLER, str(folder), engine.engine],
        capture_output=True,
        text=True,
        timeout=DEADLINE_S,
    )
    assert "can't write 1,000 changes: " in done.stdout
    disk = engine(folder)
    assert everything(disk) == [(b"before", b"1")]
    disk.close()


def test_data_survives_reopening_with_fsync_disabled(
    engine: type[LocalDisk], tmp_path: Path
) -> None:
    disk = engine(tmp_path / "disk", fsync=False)
    disk.commit([Write(b"a", b"1")], sync=True)
    disk.close()
    disk = engine(tmp_path / "disk")
    assert disk.get(b"a") == b"1"
    disk.close()


# Encoding of disk keys ---------------------------------------------------------------------------

KEYS = ["a", "a{b}", "ab", "b", "ключ", "😀", "\uffff"]


def test_disk_keys_round_trip_and_sort_by_code_point(disk: Disk) -> None:
    disk.commit([Write(copy_key(3, key), b"") for key in reversed(KEYS)], sync=True)
    disk.commit([Write(copy_key(partition, "a"), b"") for partition in (2, 4, 515)], sync=True)
    found = [key_of_copy(key) for key, _ in disk.scan(*copy_range(3, "", ""))]
    assert found == sorted(KEYS)


@pytest.mark.parametrize(
    ("prefix", "after", "expected"),
    [
        ("a", "", ["a", "a{b}", "ab"]),
        ("a", "a", ["ab", "a{b}"]),
        ("a", "ab", ["a{b}"]),
        ("a", "b", []),
        ("b", "a", ["b"]),
        ("", "b", ["ключ", "\uffff", "😀"]),
        ("ключ", "", ["ключ"]),
        ("x", "", []),
    ],
)
def test_copy_range_selects_keys_with_a_prefix_after_a_given_key(
    disk: Disk, prefix: str, after: str, expected: list[str]
) -> None:
    disk.commit([Write(copy_key(3, key), b"") for key in KEYS], sync=True)
    found = [key_of_copy(key) for key, _ in disk.scan(*copy_range(3, prefix, after))]
    assert found == sorted(expected)
