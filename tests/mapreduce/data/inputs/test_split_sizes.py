"""Splits depend only on file names and sizes, and most are unaffected when one file changes."""

import io
import random
import tempfile
import zlib
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from dynamo import files
from dynamo.files import ranges
from dynamo.store import MemoryStore
from mapreduce.data import formats, inputs
from mapreduce.data.inputs import InputSpec
from mapreduce.engine.shuffle import sampling
from tests.support import lengths

KIB, MIB = 1 << 10, 1 << 20


class PlacedStore(MemoryStore):
    """A memory store that pretends each key is on three of its nodes."""

    def __init__(self, nodes):
        super().__init__()
        self.nodes = nodes

    def locate(self, key, *, n=None):
        first = zlib.crc32(key.encode())
        return tuple(f"n{(first + step) % self.nodes}" for step in range(3))


def planned(folder, sizes, **options):
    """Create sparse local files of the given sizes, and return the folder's splits."""
    for name, size_bytes in sizes.items():
        Path(folder, name).parent.mkdir(parents=True, exist_ok=True)
        with Path(folder, name).open("wb") as file:
            file.truncate(size_bytes)
    options.setdefault("split_bytes", None)
    return inputs.plan("local", [InputSpec(str(folder))], MemoryStore(), **options)


def shapes(splits):
    return [
        (
            split.name,
            *((part.path.partition("/in/")[2], part.start, part.stop) for part in split.slices),
        )
        for split in splits
    ]


def batches(splits, store):
    """Return the position and length of each line, grouped by split and by batch."""
    found = []
    for split in splits:
        reader = inputs.open_reader(store)
        reader.prepare(split.slices)
        read = (
            batch for part in split.slices for batch in formats.reading("text").read(part, reader)
        )
        found.append([[(at, len(line)) for at, line in batch.pairs] for batch in read])
    return found


FILES = st.dictionaries(
    st.sampled_from([f"{folder}{name}" for folder in ("", "x/", "y/") for name in "abcde"]),
    st.tuples(
        st.sampled_from([0, 1, 700, 40 * KIB, 200 * KIB, 2500 * KIB]),
        st.sampled_from([1000, 4096, 700_001]),
    ),
    min_size=1,
    max_size=6,
)
OPTIONS = st.sampled_from(
    [
        {"split_bytes": None},
        {"split_bytes": None, "least_split_bytes": 300 * KIB},
        {"split_bytes": None, "combine_files": False},
        {"split_bytes": None, "task_per_file": True},
        {"split_bytes": 250_000},
        {"split_bytes": 16 * MIB},
    ]
)


@pytest.mark.slow
@lengths.fewer_examples
@given(FILES, OPTIONS, st.sampled_from([3, 6, 40]))
def test_splits_batches_and_samples_are_the_same_wherever_the_files_are(contents, options, nodes):
    store = PlacedStore(nodes)
    with tempfile.TemporaryDirectory() as top, pytest.MonkeyPatch.context() as patch:
        patch.setattr("dynamo.files.writing.EXTENT_BYTES", MIB)
        for name, (size_bytes, line_bytes) in contents.items():
            line = b"x" * (line_bytes - 1) + b"\n"
            content = (line * (size_bytes // line_bytes + 1))[:size_bytes]
            Path(top, "in", name).parent.mkdir(parents=True, exist_ok=True)
            Path(top, "in", name).write_bytes(content)
            files.write(store, f"/uploads/5f2d/in/{name}", io.BytesIO(content))

        def seen(kind, path):
            splits = inputs.plan(kind, [InputSpec(path)], store, **options)
            samples = [sampling.places(one, 2, 0) for one in sampling.chosen(splits, 2)]
            return shapes(splits), batches(splits, store), shapes(samples)

        local = seen("local", f"{top}/in")
        assert seen("store", "/uploads/5f2d/in") == local
        assert seen("store", "/uploads/5f2d/in/**") == local
        assert seen("store", f"file://{top}/in") == local
    read_bytes = sum(size + 1 for split in local[1] for batch in split for _, size in batch)
    assert 0 <= read_bytes - sum(size for size, _ in contents.values()) <= len(contents)
    assert len({name for name, *_ in local[0]}) == len(local[0])


BOOKS = [size * KIB for size in (170, 750, 440, 600, 150, 300, 80, 582)]
SIZES = {
    "tiny": lambda rng: rng.randrange(1, 60 * KIB),
    "equal": lambda rng: 300 * KIB,
    "books": lambda rng: rng.randrange(100 * KIB, MIB),
    "mixed": lambda rng: int(2 ** rng.uniform(8, 22)),
    "large": lambda rng: rng.randrange(40 * MIB),
}


@pytest.mark.max_cases(slow=2)
@pytest.mark.slow
@lengths.each(split_bytes=[None, 2 * MIB], kind=list(SIZES))
def test_adding_a_file_leaves_nearly_all_splits_unchanged(tmp_path, kind, split_bytes):
    """If splits were filled sequentially, a new file would change half of them on average."""
    rng = random.Random(kind)
    sizes = {f"{rng.getrandbits(32):08x}": SIZES[kind](rng) for _ in range(100)}
    before = shapes(planned(tmp_path / "in", sizes, split_bytes=split_bytes))
    lost = []
    for _ in range(30):
        added = {f"{rng.getrandbits(32):08x}": SIZES[kind](rng)}
        after = shapes(planned(tmp_path / "in", added, split_bytes=split_bytes))
        lost.append(len(set(before) - set(after)))
        # The default split size grows by the same fraction as the input.
        share = sum(added.values()) / sum(sizes.values())
        assert lost[-1] <= 5 + 2 * share * len(before)
        before = after
    assert sum(lost) / len(lost) <= 2


@pytest.mark.long
def test_changing_one_of_100_files_affects_at_most_a_tenth_of_the_bytes(tmp_path):
    folder, rng = tmp_path / "in", random.Random(0)
    sizes = {f"{number:03}.txt": rng.randrange(960_000, 980_000) for number in range(100)}
    before = set(planned(folder, sizes))
    assert len(before) <= 40

    def share(changed):
        new = set(planned(folder, changed)) - before
        return sum(split.size_bytes for split in new) / sum(sizes.values())

    shares = []
    for name in list(sizes)[::2]:
        shares.append(share({f"{name}.new": 970_000}))
        (folder / f"{name}.new").unlink()
        shares.append(share({name: sizes[name] + 1}))
        (folder / name).unlink()
        shares.append(share({}))
        before = set(planned(folder, {name: sizes[name]}))
    assert max(shares) <= 0.1
    assert sum(shares) / len(shares) <= 0.05


def test_adding_a_ninth_file_keeps_the_splits_of_the_other_eight(tmp_path):
    before = shapes(planned(tmp_path / "in", dict(zip("abcdfghi", BOOKS))))
    assert set(before) < set(shapes(planned(tmp_path / "in", {"e": 400 * KIB})))


def test_appending_to_a_file_changes_only_its_last_split(tmp_path):
    before = shapes(planned(tmp_path / "in", {"log": 1500 * KIB}))
    after = shapes(planned(tmp_path / "in", {"log": 1510 * KIB}))
    assert before[:-1] == after[:-1]


@pytest.mark.slow
def test_splits_of_a_single_file_do_not_depend_on_its_name(tmp_path):
    store = PlacedStore(6)
    planned(tmp_path, {"book.txt": 9 * MIB})
    files.write(store, "/input", io.BytesIO(bytes(9 * MIB)))
    local, stored = (
        [(split.name, split.size_bytes) for split in inputs.plan(*where, store, split_bytes=None)]
        for where in (
            ("local", [InputSpec(f"{tmp_path}/book.txt")]),
            ("store", [InputSpec("/input")]),
        )
    )
    assert local == stored


def test_equally_named_files_in_different_inputs_get_distinct_split_names(tmp_path):
    planned(tmp_path, {"x/a": 1, "y/a": 1, "y/b": 1})
    named = [InputSpec(str(tmp_path / name)) for name in ("y/b", "x/a", "y/a")]
    splits = inputs.plan("local", named, MemoryStore(), split_bytes=None)
    fewer = inputs.plan("local", named[1:], MemoryStore(), split_bytes=None)
    assert len({split.name for split in splits}) == 3
    assert [split.name for split in splits[1:]] == [split.name for split in fewer]


@pytest.mark.max_cases(slow=3)
@pytest.mark.slow
@pytest.mark.parametrize(
    ("sizes", "least", "most"),
    [
        pytest.param([400], 1, 1, id="ten lines"),
        pytest.param([1000] * 100, 1, 1, id="short notes"),
        pytest.param([4527 * 250], 8, 16, id="paragraphs"),
        pytest.param([250] * 4527, 8, 24, id="a file for each paragraph"),
        pytest.param(BOOKS, 16, 40, id="books"),
        pytest.param([100 * MIB], 8, 16, id="a table"),
        pytest.param([1600 * MIB], 100, 100, id="extents"),
    ],
)  # fmt: skip
def test_by_default_the_number_of_splits_suits_the_input(tmp_path, sizes, least, most):
    splits = planned(tmp_path, {str(number): size for number, size in enumerate(sizes)})
    assert least <= len(splits) <= most
    assert sum(split.size_bytes for split in splits) == sum(sizes)


def test_explicit_split_sizes_apply_to_a_small_input(tmp_path):
    def sizes(**options):
        return [split.size_bytes for split in planned(tmp_path, {"a": 3 * MIB}, **options)]

    assert sizes(split_bytes=16 * MIB) == sizes(task_per_file=True) == [3 * MIB]
    assert sizes(split_bytes=MIB) == sizes(least_split_bytes=MIB) == [MIB] * 3


def test_large_files_are_not_combined_by_default(tmp_path):
    splits = planned(tmp_path, {str(number): 6 * MIB for number in range(200)})
    assert len(splits) == 200


def test_reading_the_last_line_of_a_split_needs_no_second_fetch(monkeypatch):
    store, fetched = MemoryStore(), []
    files.write(store, "/in/a", io.BytesIO((b"x" * 999 + b"\n") * 900))
    splits = inputs.plan("store", [InputSpec("/in")], store, split_bytes=None)
    read_chunks = ranges.read_chunks
    monkeypatch.setattr(
        ranges, "read_chunks", lambda *args: fetched.append(1) or read_chunks(*args)
    )
    batches(splits, store)
    assert 0 < len(fetched) <= len(splits) and len(splits) > 4
