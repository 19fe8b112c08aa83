"""Tests that the shuffle stays within its memory budget, measured in a separate process."""

import json
import os
import subprocess
import sys
from collections import defaultdict
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import pytest

from mapreduce.engine.shuffle.blocks import Values, decoded, encoded, flattened, lists
from mapreduce.engine.shuffle.contract import GroupingOptions
from mapreduce.engine.shuffle.pairs.core import IS_COMPILED
from mapreduce.engine.shuffle.pairs.grouping import SortedGroups
from mapreduce.engine.shuffle.sizes import deep_size
from mapreduce.errors import ScratchFailed

MIB = 1 << 20
BUDGET = 8 * MIB
OVERHEAD = 100 * MIB
"""The memory allowed beyond the budget, for the interpreter and for blocks in transit."""

PROGRAM = """
import json, operator, re, sys
from collections import Counter
from pathlib import Path
from mapreduce.engine.shuffle.ordering import Ordering
from mapreduce.engine.shuffle import Fold, grouped
from mapreduce.engine.shuffle.partitioning import Partitioning
from mapreduce.engine.shuffle.piece_writer import PieceWriter
from mapreduce.engine.shuffle.pairs.collector import PairCollector

pairs, combine, ordering = eval(sys.argv[1])
folder, budget = Path(sys.argv[2]), int(sys.argv[3])
put = lambda *name_and_data: (folder / repr(name_and_data[:3])).write_bytes(name_and_data[3])
fetch = lambda wanted: [(folder / repr((p.partition, p.run, b))).read_bytes() for p, b in wanted]
writer = PieceWriter(0, 1, put)
collector = PairCollector(writer, Partitioning(1), combine=combine, memory_bytes=budget)
collector.collect(pairs)
pieces = collector.finish()
counters = Counter()
groups = grouped(
    pieces, fetch, scratch=folder, memory_bytes=budget, ordering=ordering, counters=counters
)
count = total = 0
for _, values in groups:
    count += 1
    for value in values:
        total += 1
# Not ru_maxrss: that counts what the parent held when it started this process.
peak = int(re.search(r"VmHWM:\\s+(\\d+) kB", Path("/proc/self/status").read_text())[1]) * 1024
print(json.dumps([peak, collector.counters["spills"], counters["spills"], count, total]))
"""

WORKLOADS = {
    "one key of a million values": "(('k', f'{n:20}') for n in range(1_000_000)), None, Ordering()",
    "and they are sorted": (
        "(('k', f'{-n:80}') for n in range(250_000)), None, Ordering(sort_values=True)"
    ),
    "distinct keys": "((f'key{n * 7919 % 300_000}', n) for n in range(300_000)), None, Ordering()",
    "that are folded": "((f'key{n}', n) for n in range(300_000)), Fold(operator.add), Ordering()",
    "that are counted": "((f'key{n}', 1) for n in range(300_000)), None, Ordering()",
    "large values": "((n % 50, bytes([n % 256]) * 200_000) for n in range(300)), None, Ordering()",
    "large keys": "((f'{n:0200000}', n) for n in range(300)), None, Ordering()",
}


@pytest.mark.max_cases(slow=1)
@pytest.mark.slow
@pytest.mark.skipif(sys.platform != "linux", reason="only Linux has /proc")
@pytest.mark.parametrize(("name", "given"), WORKLOADS.items(), ids=WORKLOADS.keys())
def test_map_and_reduce_stay_within_their_memory_budget(
    name: str, given: str, tmp_path: Path
) -> None:
    done = subprocess.run(
        [sys.executable, "-c", PROGRAM, given, str(tmp_path), str(BUDGET)],
        capture_output=True,
        check=True,
        env={**os.environ, "PYTHONHASHSEED": "1"},
    )
    peak, map_spills, reduce_spills, _, values = json.loads(done.stdout)
    is_stored_early = name in ("distinct keys", "that are counted") and not IS_COMPILED
    assert (map_spills > 0) != is_stored_early
    assert reduce_spills > 1
    assert values == int(given.split("range(")[1].split(")")[0].replace("_", ""))
    assert peak < BUDGET + OVERHEAD, f"{peak / MIB:.0f} MiB"
    assert [path.name for path in tmp_path.glob("runs-*")] == []


def test_full_disk_error_names_folder_bytes_written_and_remedy(tmp_path: Path) -> None:
    def contents():
        yield ["a"], None, [1]
        [folder] = tmp_path.iterdir()
        folders.append(folder)
        (folder / "run-00001").symlink_to("/dev/full")
        yield ["b"], None, [os.urandom(1000)]

    folders: list[Path] = []
    with pytest.raises(
        ScratchFailed, match=r"No space left on device after [\d,]+ bytes"
    ) as caught:
        list(SortedGroups(contents(), GroupingOptions(tmp_path, memory_bytes=0)))
    assert str(folders[0]) in str(caught.value)
    assert "TMPDIR" in str(caught.value)
    assert "memory_bytes" in str(caught.value)


def test_corrupt_spill_file_raises_instead_of_losing_pairs(tmp_path: Path) -> None:
    def contents():
        yield ["a", "b"], None, [1, 2]
        [path] = tmp_path.glob("*/run-00000")
        path.write_bytes(path.read_bytes()[:-1] + b"?")

    with pytest.raises(ScratchFailed, match="can't be read again"):
        list(SortedGroups(contents(), GroupingOptions(tmp_path, memory_bytes=0)))


def test_deep_size_includes_nested_objects() -> None:
    class Slotted:
        __slots__ = ("held",)

    slotted = Slotted()
    slotted.held = "x" * 10_000
    assert deep_size(slotted) > 10_000
    assert deep_size({"key": ["x" * 1000] * 5}) > 5000
    assert 7_000_000 < deep_size([1000 + n for n in range(200_000)]) < 9_000_000
    assert deep_size(("to", 1)) > 100


def test_blocks_stay_small_when_large_values_follow_many_small_values() -> None:
    groups: dict[str, list[Any]] = {"many": list(range(5_000))}
    groups |= {f"photo {n:02}": ["x" * MIB] for n in range(40)}

    def values_of(keys: Sequence[Any]) -> Values:
        return flattened(groups[key] for key in keys)

    stored = list(encoded(sorted(groups), values_of))
    assert max(block.size_bytes for block in stored) < 10 * MIB
    found: dict[str, list[Any]] = defaultdict(list)
    for block in stored:
        columns = decoded(block.data)
        for key, values in zip(columns[0], lists(columns)):
            found[key] += values
    assert found == groups
