"""Planning validates the inputs, divides large files into splits, and combines small files."""

import gzip
import io
import os
from collections.abc import Sequence
from itertools import pairwise
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from dynamo import files
from dynamo.store import MemoryStore
from mapreduce.data import inputs
from mapreduce.data.inputs import Files, InputSpec, Split, splits
from mapreduce.errors import InputMissing, JobError


class SpreadStore(MemoryStore):
    """A memory store that pretends its keys are spread over three nodes."""

    def locate(self, key: str, *, n: int | None = None) -> tuple[str, ...]:
        first = sum(key.encode()) % 3
        return tuple(f"n{(first + step) % 3}" for step in range(2))


def put(store: MemoryStore, path: str, content: bytes) -> None:
    files.write(store, path, io.BytesIO(content))


def plan(
    kind: Files,
    paths: Sequence[str],
    store: MemoryStore,
    *,
    split_bytes: int,
    least_split_bytes: int = 0,
    format: str = "text",
) -> list[Split]:
    named = [InputSpec(path, format) for path in paths]
    return inputs.plan(
        kind, named, store, split_bytes=split_bytes, least_split_bytes=least_split_bytes
    )


def covered(splits: list[Split], path: str) -> list[tuple[int, int]]:
    return sorted((p.start, p.stop) for s in splits for p in s.slices if p.path == path)


def test_a_local_file_is_cut_at_split_bytes(tmp_path: Path) -> None:
    path = tmp_path / "a.txt"
    path.write_bytes(b"x" * 25)
    splits = plan("local", [str(path)], MemoryStore(), split_bytes=10)
    assert covered(splits, str(path)) == [(0, 10), (10, 20), (20, 25)]
    assert [split.slices[0].starts_record for split in splits] == [True, False, False]


def test_small_files_are_combined_into_splits(tmp_path: Path) -> None:
    for number in range(10):
        (tmp_path / f"{number}.txt").write_bytes(b"x" * 3)
    splits = plan("local", [str(tmp_path)], MemoryStore(), split_bytes=10)
    counts = [len(split.slices) for split in splits]
    assert (sum(counts), max(counts)) == (10, 3)
    assert min(map(sum, pairwise(counts))) > 3  # No two adjacent splits could be combined.


def test_folders_and_globs_list_each_file_once_without_success_markers(tmp_path: Path) -> None:
    (tmp_path / "deep").mkdir()
    for name in ("a.txt", "deep/b.txt", "_SUCCESS", "__init__.py"):
        (tmp_path / name).write_text(name)
    named = [str(tmp_path), str(tmp_path / "*.txt"), str(tmp_path / "**/*.txt")]
    [split] = plan("local", named, MemoryStore(), split_bytes=1000)
    found = [os.path.relpath(part.path, tmp_path) for part in split.slices]
    assert found == ["__init__.py", "a.txt", "deep/b.txt"]


@pytest.mark.parametrize("missing", ["nothing", "no*.txt", "empty"])
def test_a_missing_local_input_is_an_error(tmp_path: Path, missing: str) -> None:
    (tmp_path / "empty").mkdir()
    (tmp_path / "a.txt").write_text("a")
    named = [str(tmp_path / "a.txt"), str(tmp_path / missing)]
    with pytest.raises(InputMissing, match="no input"):
        plan("local", named, MemoryStore(), split_bytes=10)


@pytest.mark.slow
def test_splits_of_a_large_file_are_placed_on_the_nodes_of_its_extents() -> None:
    store = SpreadStore()
    line = b"y" * 99 + b"\n"
    put(store, "/big", line * 400_000)
    splits = plan("store", ["/big"], store, split_bytes=16 << 20)
    assert covered(splits, "/big") == list(pairwise([0, 16 << 20, 32 << 20, 40_000_000]))
    extents = files.stat(store, "/big").extents
    places = [set(store.locate(extent.chunk_key(0))) for extent in extents]
    assert [set(split.nodes) for split in splits] == places


@pytest.mark.slow
def test_slices_inside_a_long_line_are_not_marked_as_starting_a_record() -> None:
    store = SpreadStore()
    put(store, "/long", b"z" * (33 << 20))
    splits = plan("store", ["/long"], store, split_bytes=16 << 20)
    starts = {part.start: part.starts_record for split in splits for part in split.slices}
    assert [starts[start] for start in sorted(starts)] == [True, False, False]


def test_splits_of_small_stored_files_have_nodes_and_respect_the_size_limit() -> None:
    store = SpreadStore()
    for number in range(30):
        put(store, f"/books/{number:02d}", b"x\n" * 50)
    splits = plan("store", ["/books"], store, split_bytes=500)
    assert sum(len(split.slices) for split in splits) == 30
    assert all(split.nodes and split.size_bytes <= 500 for split in splits)


def test_a_missing_input_in_the_store_is_an_error() -> None:
    store = MemoryStore()
    put(store, "/books/a", b"a")
    with pytest.raises(InputMissing, match="no input '/book'"):
        plan("store", ["/books", "/book"], store, split_bytes=10)


def test_invalid_split_sizes_and_an_empty_input_list_are_refused() -> None:
    with pytest.raises(JobError, match="at least 1"):
        plan("store", ["/a"], MemoryStore(), split_bytes=0)
    with pytest.raises(JobError, match="from 0 to `split_bytes`"):
        plan("store", ["/a"], MemoryStore(), split_bytes=5, least_split_bytes=6)
    with pytest.raises(JobError, match="needs an input"):
        plan("store", [], MemoryStore(), split_bytes=1)


def test_split_size_that_gives_too_many_tasks_is_refused(tmp_path: Path) -> None:
    path = tmp_path / "a.txt"
    path.write_bytes(b"x" * 100_002)
    with pytest.raises(JobError, match=r"100,002 map tasks.*larger split_bytes"):
        plan("local", [str(path)], MemoryStore(), split_bytes=1)


def one_for_each_file(
    kind: Files, paths: Sequence[str], store: MemoryStore, format: str = "text"
) -> list[tuple[str, int]]:
    named = [InputSpec(path, format) for path in paths]
    splits = inputs.plan(
        kind, named, store, split_bytes=10, least_split_bytes=10, task_per_file=True
    )
    parts = [part for (part,) in (split.slices for split in splits)]
    return [(os.path.basename(part.path), part.size_bytes) for part in parts]  # noqa: PTH119


@pytest.mark.slow
@pytest.mark.parametrize("format", ["text", "csv", "pickle"])
def test_task_per_file_gives_one_split_per_file_of_any_size(tmp_path: Path, format: str) -> None:
    sizes = {"a": 1, "b": 0, "c": 17 << 20, "d.gz": 90, "e": 1}
    store = MemoryStore()
    for name, size in sizes.items():
        (tmp_path / name).write_bytes(b"x" * size)
        put(store, f"/in/{name}", b"x" * size)
        store.put(f"user-{name}", b"x" * min(size, 100))
    assert one_for_each_file("local", [str(tmp_path)], store, format) == list(sizes.items())
    assert one_for_each_file("store", ["/in/a", "/in/[b-e]*"], store, format) == list(sizes.items())
    assert len(one_for_each_file("store", ["keys:user-", f"file://{tmp_path}"], store)) == 10


@pytest.mark.parametrize("kind", ["local", "store"])
def test_large_files_are_still_split_when_combine_files_is_off(tmp_path: Path, kind: Files) -> None:
    store = SpreadStore()
    for name, size in {"a": 1, "b": 0, "c": 250, "d": 3}.items():
        (tmp_path / name).write_bytes(b"x" * size)
        put(store, f"{tmp_path}/{name}", b"x" * size)
    named = [InputSpec(str(tmp_path))]
    splits = inputs.plan(kind, named, store, split_bytes=100, combine_files=False)
    parts = [part for (part,) in (split.slices for split in splits)]
    sizes = [(os.path.basename(part.path), part.size_bytes) for part in parts]  # noqa: PTH119
    assert sizes == [("a", 1), ("b", 0), ("c", 100), ("c", 100), ("c", 50), ("d", 3)]


def test_task_per_file_does_not_change_the_splits_of_a_range() -> None:
    named = [InputSpec("range:10:each=4")]
    splits = inputs.plan("local", named, MemoryStore(), split_bytes=1, task_per_file=True)
    assert [(s.slices[0].start, s.slices[0].stop) for s in splits] == [(0, 4), (4, 8), (8, 10)]


def test_task_per_file_is_refused_beyond_the_task_limit(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(splits, "SPLITS_LIMIT", 3)
    store = MemoryStore()
    for number in range(4):
        put(store, f"/in/{number}", b"x")
    with pytest.raises(
        JobError, match=r"task_per_file .* 4 map tasks.* 3 is the limit; leave it out"
    ):
        one_for_each_file("store", ["/in"], store)


@pytest.mark.parametrize("kind", ["store", "local"])
def test_a_compressed_file_is_one_slice_and_is_read_decompressed(
    tmp_path: Path, kind: Files
) -> None:
    content = os.urandom(3000)
    store, path = MemoryStore(), tmp_path / "a.gz"
    path.write_bytes(gzip.compress(content))
    put(store, "/a.gz", path.read_bytes())
    name = "/a.gz" if kind == "store" else str(path)
    [split] = plan(kind, [name], store, split_bytes=1000)
    [part] = split.slices
    reader = inputs.open_reader(store)
    reader.prepare([part])
    assert (part.start, part.stop) == (0, path.stat().st_size)
    assert b"".join(reader.read(part, 0, part.stop)) == content
    assert list(reader.read(part, part.stop, part.stop + 9)) == []


def test_large_extent_is_divided_into_splits_on_the_same_nodes() -> None:
    store = SpreadStore()
    put(store, "/big", b"y" * 99 + b"\n" + b"z" * 2400)
    splits = plan("store", ["/big"], store, split_bytes=1000)
    assert covered(splits, "/big") == [(0, 1000), (1000, 2000), (2000, 2500)]
    assert [split.slices[0].starts_record for split in splits] == [True, False, False]
    assert len({split.nodes for split in splits}) == 1


def test_remainder_below_the_minimum_size_joins_the_previous_split(tmp_path: Path) -> None:
    path = tmp_path / "a.txt"
    path.write_bytes(b"x" * 2400)
    sizes = {"split_bytes": 1000, "least_split_bytes": 401}
    assert covered(plan("local", [str(path)], MemoryStore(), **sizes), str(path)) == [
        (0, 1000),
        (1000, 2400),
    ]
    for name in "bcdefgh":
        (tmp_path / name).write_bytes(b"x" * 400)
    splits = plan("local", [str(tmp_path / "[b-h]")], MemoryStore(), **sizes)
    assert sorted(split.size_bytes for split in splits) == [800, 800, 1200]


class RoundRobinStore(MemoryStore):
    """A memory store that assigns each located key to one node, in round-robin order."""

    def locate(self, key: str, *, n: int | None = None) -> tuple[str, ...]:
        self.turn = getattr(self, "turn", 0) + 1
        return (f"n{self.turn % 3}",)


def test_a_split_belongs_to_one_input_and_inputs_keep_their_order(tmp_path: Path) -> None:
    for name in ("users", "orders"):
        (tmp_path / name).write_bytes(b"x\n")
    named = [InputSpec(str(tmp_path / "users")), InputSpec(str(tmp_path / "orders"), mapper=1)]
    splits = inputs.plan("local", named, MemoryStore(), split_bytes=1000)
    assert [[part.input for part in split.slices] for split in splits] == [[0], [1]]


def test_file_is_read_once_for_each_distinct_mapper_and_format(tmp_path: Path) -> None:
    (tmp_path / "a").write_bytes(b"x\n")
    path = str(tmp_path / "a")
    named = [InputSpec(path), InputSpec(path, mapper=1), InputSpec(path), InputSpec(path, "pickle")]
    splits = inputs.plan("local", named, MemoryStore(), split_bytes=1000)
    assert [part.input for split in splits for part in split.slices] == [0, 1, 3]


@pytest.mark.parametrize("store_class", [SpreadStore, RoundRobinStore])
@pytest.mark.parametrize("split_bytes", [100, 500, 5000])
def test_splits_keep_files_in_path_order(split_bytes: int, store_class: type[MemoryStore]) -> None:
    store = store_class()
    for number in range(30):
        put(store, f"/books/{number:02d}", b"x\n" * 50)
    splits = plan("store", ["/books"], store, split_bytes=split_bytes)
    read = [part.path for split in splits for part in split.slices]
    assert read == sorted(files.paths_under(store, "/books"))


@pytest.mark.parametrize(("last_bytes", "nodes"), [(100, ("b",)), (10, ())])
def test_combined_files_are_local_only_where_most_of_their_bytes_are(last_bytes, nodes) -> None:
    store = NodeBySuffixStore()
    for key, size_bytes in {"k1a": 10, "k2b": 45, "k3c": 50, "k4b": last_bytes, "k5d": 30}.items():
        store.put(key, b"x" * size_bytes)
    [split] = plan("store", ["keys:k"], store, split_bytes=8000)
    assert split.nodes == nodes


@pytest.mark.parametrize(
    ("glob", "found"),
    [
        ("/logs/*.txt", ["/logs/a.txt"]),
        ("/logs/?.txt", ["/logs/a.txt"]),
        ("/logs/*/*.txt", ["/logs/may/b.txt"]),
        ("/logs/**/*.txt", ["/logs/a.txt", "/logs/may/b.txt"]),
        ("/logs/**", ["/logs/a.txt", "/logs/c[1].gz", "/logs/may/b.txt"]),
        ("/logs/[a-b].txt", ["/logs/a.txt"]),
        ("/logs/c[1].gz", ["/logs/c[1].gz"]),
        ("/**/b.txt", ["/logs/may/b.txt"]),
    ],
)
def test_globs_match_the_same_files_in_the_store_and_locally(
    tmp_path: Path, glob: str, found: list[str]
) -> None:
    store = MemoryStore()
    for name in ("/logs/a.txt", "/logs/may/b.txt", "/logs/c[1].gz", "/logs/_SUCCESS"):
        put(store, name, b"x\n")
        (tmp_path / name[1:]).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name[1:]).write_bytes(b"x\n")
    for kind, named, root in (("store", glob, ""), ("local", f"{tmp_path}{glob}", str(tmp_path))):
        splits = plan(kind, [named], store, split_bytes=1000)  # type: ignore[arg-type]
        names = {part.path.removeprefix(root) for split in splits for part in split.slices}
        assert sorted(names) == found


def test_missing_inputs_are_detected_without_planning_splits() -> None:
    store = MemoryStore()
    put(store, "/a", b"a")
    inputs.check("store", [InputSpec("/a")], store)
    with pytest.raises(InputMissing):
        inputs.check("store", [InputSpec("/a"), InputSpec("/b")], store)
    with pytest.raises(JobError, match="needs an input"):
        inputs.check("store", [], store)


def test_a_pipe_is_refused_and_not_taken_for_an_empty_file(tmp_path: Path) -> None:
    os.mkfifo(tmp_path / "pipe")
    with pytest.raises(InputMissing, match="give a file"):
        inputs.check("local", [InputSpec(str(tmp_path / "pipe"))], MemoryStore())


class NodeBySuffixStore(MemoryStore):
    """A memory store in which a key's last letter is the name of its node."""

    def locate(self, key: str, *, n: int | None = None) -> tuple[str, ...]:
        return (key[-1],)


@pytest.mark.slow
@given(
    st.lists(st.tuples(st.integers(1, 120), st.sampled_from("abc")), min_size=1, max_size=12),
    st.integers(10, 60),
    st.integers(0, 10),
)
def test_splits_cover_every_byte_once_and_respect_the_size_limits(
    sizes: list[tuple[int, str]], split_bytes: int, least_split_bytes: int
) -> None:
    store = NodeBySuffixStore()
    for number, (size_bytes, node) in enumerate(sizes):
        store.put(f"k{number:02d}{node}", b"x" * size_bytes)
    splits = plan(
        "store", ["keys:k"], store, split_bytes=split_bytes, least_split_bytes=least_split_bytes
    )
    for number, (size_bytes, node) in enumerate(sizes):
        borders = covered(splits, f"k{number:02d}{node}")
        assert [start for start, _ in borders] == [0, *(stop for _, stop in borders[:-1])]
        assert borders[-1][1] == size_bytes
    # A split may absorb a file's remainder, and also a small neighbour on each side.
    assert max(split.size_bytes for split in splits) <= split_bytes + 3 * least_split_bytes
    assert len(splits) == 1 or min(split.size_bytes for split in splits) >= least_split_bytes


@pytest.mark.parametrize("kind", ["local", "store"])
def test_range_input_ignores_the_split_size_and_format(kind: Files) -> None:
    for format in ("text", "whole"):
        splits = plan(kind, ["range:10:each=4"], MemoryStore(), split_bytes=1000, format=format)
        assert covered(splits, "range:10:each=4") == [(0, 4), (4, 8), (8, 10)]
        assert [(len(split.slices), split.size_bytes) for split in splits] == [(1, 0)] * 3
    assert len(plan(kind, ["range:7"], MemoryStore(), split_bytes=1000)) == 7


@pytest.mark.parametrize(
    ("path", "said"),
    [
        ("range:ten", "is not a range of numbers"),
        ("range:10:each=0", "is not a range of numbers"),
        ("range:1000000", "range:1000000:each=1000"),
    ],
)
def test_invalid_range_input_is_refused_with_an_explanation(path: str, said: str) -> None:
    with pytest.raises(JobError, match=said):
        inputs.check("store", [InputSpec(path)], MemoryStore())
