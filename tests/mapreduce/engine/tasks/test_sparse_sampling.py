"""Tests that a large sort samples few chunks, and that its partitions are even all the same."""

import io
import random
from bisect import bisect_right
from collections import Counter
from pathlib import Path

import msgspec
import pytest

from dynamo import files
from dynamo.cli.jobs import job_description
from mapreduce import Dataset, Job, Reducer
from mapreduce.data import formats, inputs
from mapreduce.data.inputs import InputSpec, Slice, Split
from mapreduce.engine.plan import plan_version
from mapreduce.engine.shuffle import borders, sampling
from mapreduce.engine.tasks import attempt_context, attempts, totalorder
from mapreduce.engine.usercode.shipping import loading
from mapreduce.engine.usercode.shipping.sidefiles import SideFiles
from tests.mapreduce.counting_store import CountingStore
from tests.mapreduce.task_specs import map_order

MIB = 1 << 20
SOURCE = """
from mapreduce import Mapper, Reducer

class MyMapper(Mapper):
    def map(self, key, value):
        yield value[:10], None

class MyReducer(Reducer):
    pass
"""


def lines_of(keys: list[int], line_bytes: int = 200) -> bytes:
    generator = random.Random(0)
    filler = (line_bytes - 12) // 2
    return "".join(f"{key:010}\t{generator.randbytes(filler).hex()}\n" for key in keys).encode()


def random_keys(count: int) -> list[int]:
    return random.Random(1).sample(range(10**10), count)


def sampled_keys(store: CountingStore, split: Split, number: int = 0) -> list:
    """Sample a split as if it were one of the 60 splits of a sort of 1 GB with 16 reducers."""
    subjob, order = map_order(store, SOURCE, reducers=16, index=number)
    subjob = msgspec.structs.replace(subjob, sampling=True, partitions=16)
    order = msgspec.structs.replace(order, split=msgspec.structs.replace(split, share=1 / 60))
    program = loading.load(subjob.spec, SOURCE.encode(), "job")
    side_files = SideFiles(subjob.spec, subjob.run, "store", store, Path())
    environment = attempt_context.AttemptEnvironment(store, store, "store", Path(), side_files)
    with attempts.open_attempt(subjob, order, program, environment) as task:
        return totalorder._weighted_keys(task)


def read_split(store: CountingStore, split: Split, name: str) -> list:
    reader = inputs.open_reader(store)
    reader.prepare(split.slices)
    batches = (batch for part in split.slices for batch in formats.reading(name).read(part, reader))
    return [value for batch in batches for _, value in batch.pairs]


def stored(content: bytes, split_bytes: int = 16 * MIB) -> tuple[CountingStore, list[Split], int]:
    """Return a store with the file /in, its sparse splits, and the bytes fetched to read it."""
    store = CountingStore()
    files.write(store, "/in", io.BytesIO(content))
    splits = inputs.plan("store", [InputSpec("/in")], store, split_bytes=split_bytes)
    store.fetched_bytes = 0
    b"".join(files.read(store, "/in"))
    whole_bytes = store.fetched_bytes
    store.fetched_bytes = 0
    return store, [msgspec.structs.replace(split, is_sparse=True) for split in splits], whole_bytes


@pytest.mark.long
def test_sort_of_random_keys_fetches_little_more_than_its_input(tmp_path: Path) -> None:
    content = lines_of(random_keys(64 * MIB // 500), 500)
    store, splits, whole_bytes = stored(content)
    samples = [sampled_keys(store, split, number) for number, split in enumerate(splits)]
    for split in splits:
        read_split(store, split, "text")
    assert store.fetched_bytes < 1.4 * whole_bytes

    (tmp_path / "in").write_bytes(content)
    local = inputs.plan("local", [InputSpec(str(tmp_path / "in"))], store, split_bytes=16 * MIB)
    assert sampled_keys(store, msgspec.structs.replace(local[1], is_sparse=True), 1) == samples[1]


@pytest.mark.slow
def test_sorted_input_is_sampled_in_all_places_with_the_same_total_weight() -> None:
    store, [split], whole_bytes = stored(lines_of(sorted(random_keys(16 * MIB // 500)), 500))
    keys = sampled_keys(store, split)
    assert store.fetched_bytes < 1.2 * whole_bytes
    assert len({int(key) * 16 // 10**10 for key, _ in keys}) == 16
    dense = sampled_keys(store, msgspec.structs.replace(split, is_sparse=False))
    assert sum(w for _, w in keys) == pytest.approx(sum(w for _, w in dense), rel=0.02)


@pytest.mark.long
def test_partitions_are_even_despite_short_runs_of_unusual_keys() -> None:
    keys = random_keys(16 * MIB // 200)
    unusual_runs = {3, 14, 25, 37, 46, 59}  # of 64 runs, so most sparse samples miss all of them
    keys = [
        key % 10**6 if at * 64 // len(keys) in unusual_runs else key for at, key in enumerate(keys)
    ]
    store, [split], _ = stored(lines_of(keys))
    weights = Counter()
    for number in range(60):
        for key, weight in sampled_keys(store, split, number):
            weights[int(key)] += weight
    split_points = borders.borders(*zip(*sorted(weights.items())), 16)
    sizes = Counter(bisect_right(split_points, key) for key in keys)
    assert max(sizes.values()) < 1.3 * len(keys) / 16


def test_only_a_large_input_of_a_new_job_is_sampled_sparsely() -> None:
    def is_sparse(size_bytes: int, may_be_sparse: bool) -> bool:
        splits = [Split((Slice("a", 0, 9),)), Split((Slice("b", 0, size_bytes - 9),))]
        return sampling.chosen(splits, 8, may_be_sparse=may_be_sparse)[0].is_sparse

    assert is_sparse(256 * MIB, True)
    assert not is_sparse(256 * MIB - 1, True)
    assert not is_sparse(256 * MIB, False)


@pytest.mark.parametrize("sizes", [[16 * MIB], [13 * MIB, MIB, 2 * MIB], [4 * MIB] * 4])
@pytest.mark.parametrize("partitions", [16, 32])
def test_each_sparse_sample_has_enough_places(sizes, partitions) -> None:
    split = Split(tuple(Slice(f"file-{n}", 0, size) for n, size in enumerate(sizes)), 1 / 50)
    places = sampling.places(split, partitions, 1)
    samples = sampling.sparse_samples(places, partitions, 1)
    assert len(samples) == 4
    assert all(len(sample.slices) >= sampling.PLACES * partitions / 50 for sample in samples)
    assert Counter(part for sample in samples for part in sample.slices) == Counter(places.slices)


class Size(Reducer):
    def setup(self):
        self.size = 0

    def reduce(self, key, values):
        self.size += sum(1 for _ in values)

    def cleanup(self):
        yield "size", self.size


def sizes_of(path: Path, runner: str = "inline", **options) -> list[int]:
    job = Job("sizes", input_format="pairs", reducer=Size, reducers=4, total_order=True, **options)
    return [size for _, size in job.run(path, runner=runner)]


@pytest.fixture
def outcomes(monkeypatch: pytest.MonkeyPatch) -> list[bool]:
    """Sample small inputs sparsely too, and record whether each sparse sample was sufficient."""
    monkeypatch.setattr(sampling, "SPARSE_BYTES", 0)
    recorded = []
    suffices = totalorder._suffices

    def recording(*arguments):
        recorded.append(suffices(*arguments))
        return recorded[-1]

    monkeypatch.setattr(totalorder, "_suffices", recording)
    return recorded


def in_runs(keys: list[int], length: int) -> list[int]:
    return [key for at in range(0, len(keys), length) for key in sorted(keys[at : at + length])]


LAYOUTS = {
    "random": (lambda keys: keys, {True}),
    "sorted runs": (lambda keys: in_runs(keys, 3100), {False}),
    "sorted": (sorted, {False}),
    "half sorted": (lambda keys: keys[:20_000] + sorted(keys[20_000:]), {True, False}),
    "repeated": (lambda keys: [key % 50 for key in keys], {True}),
}


@pytest.mark.max_cases(slow=2)
@pytest.mark.slow
@pytest.mark.parametrize("layout", LAYOUTS)
def test_partitions_are_even_after_a_sparse_sample(tmp_path, outcomes, layout) -> None:
    arrange, expected = LAYOUTS[layout]
    (tmp_path / "in").write_bytes(lines_of(arrange(random_keys(40_000)), 400))
    sizes = sizes_of(tmp_path / "in", split_bytes=4 * MIB)
    assert set(outcomes) == expected
    assert sum(sizes) == 40_000 and max(sizes) < 1.3 * 10_000


@pytest.mark.slow
def test_dataset_sort_samples_sparsely(tmp_path: Path, outcomes: list[bool]) -> None:
    keys = random_keys(20_000)
    (tmp_path / "in.tsv").write_bytes(b"id\ttext\n" + lines_of(keys, 400))
    rows = Dataset.read(tmp_path / "in.tsv").sort("id", reverse=True, reducers=2).select("id")
    result = rows.collect(runner="inline", split_bytes=4 * MIB)
    assert [int(row["id"]) for row in result] == sorted(keys, reverse=True)
    assert outcomes and all(outcomes)


@pytest.mark.slow
def test_large_shuffle_keeps_its_order_and_partitions(tmp_path: Path, monkeypatch) -> None:
    (tmp_path / "in").write_bytes(lines_of(random_keys(10_000), 400))
    keys = Dataset.read(tmp_path / "in", format="text").map(lambda line: line[:10])
    batches = keys.shuffle(1, reducers=2).map_batches(lambda batch: [batch])
    small = batches.collect(runner="inline", split_bytes=2 * MIB)
    monkeypatch.setattr(sampling, "SPARSE_BYTES", 0)
    large = batches.collect(runner="inline", split_bytes=2 * MIB)
    assert large == small


@pytest.mark.slow
def test_stored_job_keeps_its_split_points_and_shares_no_sample_with_a_new_job(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    path = tmp_path / "in"
    path.write_bytes(lines_of(random_keys(35_000), 400))
    dense = sizes_of(path)
    monkeypatch.setattr(sampling, "SPARSE_BYTES", 0)
    sparse = sizes_of(path)
    assert sparse != dense
    assert sizes_of(path, "local", reuse=True) == sparse
    monkeypatch.setattr(plan_version, "LATEST", 3)
    assert sizes_of(path, "local", reuse=True) == dense


@pytest.mark.parametrize("kind", ["classes", "job", "executables"])
def test_jobs_from_the_command_line_may_sample_sparsely(tmp_path: Path, kind: str) -> None:
    source = tmp_path / "sort.py"
    job = "from mapreduce import Job\njob = Job('sort', mapper=MyMapper)\n"
    source.write_text(SOURCE + (job if kind == "job" else ""))
    if kind == "executables":
        spec, _ = job_description.describe("sort", None, ("/in",), "/out", mapper="cat")
    else:
        spec, _ = job_description.describe("sort", source, ("/in",), "/out")
    assert spec.may_sample_sparsely(0)
