"""Store keys as job input, with `keys:PREFIX` and `scan:PREFIX`."""

from collections import Counter

import pytest

from dynamo.store import MemoryStore, Store
from mapreduce.data import inputs
from mapreduce.data.inputs import InputSpec, keys
from mapreduce.data.inputs.scan import ReadScan
from mapreduce.engine.plan import store_keys
from mapreduce.engine.plan.specs import JobSpec
from mapreduce.engine.runs import effects
from mapreduce.engine.runs.run import Run
from mapreduce.engine.scheduling.events import AttemptId, TaskId
from mapreduce.engine.scheduling.scheduler import Scheduler
from mapreduce.errors import InputChanged, InputMissing, JobError
from mapreduce.features.report import key_inputs
from tests.mapreduce.data.inputs.places import StorePlace


def plan(store: Store, path: str, split_bytes: int = 1 << 20) -> list[inputs.Split]:
    return inputs.plan("store", [InputSpec(path)], store, split_bytes=split_bytes)


def names(splits: list[inputs.Split]) -> list[str]:
    return [part.path for split in splits for part in split.slices]


def test_keys_input_excludes_internal_file_and_job_keys() -> None:
    place = StorePlace()
    place.put("a.txt", b"a file\n")
    attempt = AttemptId(TaskId("wc", "map", 0), 1)
    internal = [
        store_keys.spec("wc"),
        store_keys.code("wc"),
        store_keys.status("wc"),
        store_keys.log(attempt),
    ]
    for key in [*internal, store_keys.block("wc", 0, 0, 1, 0, 0), "user-1", "file", "{job:}"]:
        place.store.put(key, b"value\n")
    assert names(plan(place.store, "keys:")) == ["file", "user-1", "{job:}"]


@pytest.mark.parametrize("prefix", ["/", "/books", "job:wc", "piece:{", "file:{ab"])
def test_keys_input_with_an_internal_prefix_is_refused(prefix: str) -> None:
    with pytest.raises(JobError, match="the system keeps"):
        plan(MemoryStore(), f"keys:{prefix}")


def test_a_key_with_siblings_is_an_error_that_names_it() -> None:
    store = MemoryStore()
    store.put("user-1", b"one", context={})
    store.put("user-1", b"two", context={})
    with pytest.raises(JobError, match="'user-1' has 2 values"):
        plan(store, "keys:user-")


def test_keys_input_is_refused_without_a_cluster() -> None:
    with pytest.raises(JobError, match="on a cluster"):
        inputs.plan("local", [InputSpec("keys:user-")], MemoryStore(), split_bytes=1)


def test_a_prefix_without_keys_is_a_missing_input() -> None:
    store = MemoryStore()
    store.put("user-1", b"one")
    with pytest.raises(InputMissing, match="dynamo ls book-"):
        plan(store, "keys:book-")


def test_values_of_a_keys_input_are_fetched_in_batches(monkeypatch: pytest.MonkeyPatch) -> None:
    class Counting(MemoryStore):
        calls: list[int] = []  # noqa: RUF012

        def multi_get(self, keys, **options):
            keys = list(keys)
            self.calls.append(len(keys))
            return super().multi_get(keys, **options)

    monkeypatch.setattr(keys, "WINDOW_BYTES", 1000)
    store = Counting()
    for number in range(50):
        store.put(f"k{number:02d}", b"%099d\n" % number)
    [split] = plan(store, "keys:k")
    assert max(store.calls) == 10
    store.calls.clear()
    reader = inputs.open_reader(store)
    reader.prepare(split.slices)
    read = [b"".join(reader.read(part, 0, part.stop)) for part in split.slices]
    assert read == [b"%099d\n" % number for number in range(50)]
    assert store.calls == [10] * 5


def test_error_for_a_changed_key_suggests_a_scan_input() -> None:
    store = MemoryStore()
    store.put("user-1", b"one")
    [split], reader = plan(store, "keys:user-"), inputs.open_reader(store)
    store.put("user-1", b"two")
    reader.prepare(split.slices)
    with pytest.raises(InputChanged, match="use scan:PREFIX"):
        list(reader.read(split.slices[0], 0, 3))


@pytest.mark.parametrize(("count", "is_many"), [(3, False), (4, True)])
def test_warning_for_many_keys_suggests_a_scan_input(
    count: int, is_many: bool, monkeypatch
) -> None:
    monkeypatch.setattr(key_inputs, "MANY_KEYS", 3)
    store = MemoryStore()
    store.multi_put({f"user-{number}": b"a\nb\n" for number in range(count)})
    spec = JobSpec(name="many", inputs=(InputSpec("keys:user-"),), output="/out", split_bytes=2)
    run = Run("many", spec, Scheduler(), "store", "/work")
    effects.plan_first(store, run)
    said = "".join(key_inputs.warnings(run, run.last, ()))
    assert (f"has {count} keys" in said and "scan:PREFIX" in said) if is_many else not said


def test_a_scan_is_planned_from_the_ring_alone() -> None:
    lists = [("n1", "n2"), ("n2", "n3"), ("n3", "n1")]

    class OnlyARing(Store):
        def _partition_owners(self):
            return lists

    assert [split.nodes for split in plan(OnlyARing(), "scan:user-")] == lists


def test_a_store_without_a_ring_is_scanned_as_one_partition() -> None:
    store = MemoryStore()
    store.multi_put({"job:1": b"mine", store_keys.status("wc"): b"own", "other": b""})
    [split] = plan(store, "scan:job:")
    batches = ReadScan(store, Counter()).read(split.slices[0], inputs.open_reader(store))
    assert [pair for batch in batches for pair in batch.pairs] == [("job:1", b"mine")]
