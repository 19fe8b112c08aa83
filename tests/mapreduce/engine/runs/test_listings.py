"""Tests that a run reads one version of each input, and replaces only files that it has read."""

import io

import pytest

from dynamo import files
from dynamo.store import MemoryStore
from mapreduce import Dataset
from mapreduce.cluster.master.stored import saved_subjobs, takeover
from mapreduce.data.outputs.parts import is_part
from mapreduce.engine.runs import effects
from mapreduce.engine.runs.run import Run
from mapreduce.errors import InputChanged, JobFailed
from tests.mapreduce.specs import job_spec

INLINE = {"runner": "inline"}
pytestmark = pytest.mark.slow


@pytest.fixture(autouse=True)
def in_a_new_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))


def append(table, day, number):
    rows = Dataset.from_items([{"day": day, "n": number}])
    rows.write(table, format="jsonlines", partition_by="day", append=True, **INLINE)


def numbers(table):
    return sorted(row["n"] for row in Dataset.read(table).collect(**INLINE))


@pytest.fixture
def before_the_next_commit(monkeypatch):
    publish, waiting = effects.publish, []

    def interrupted(*arguments):
        while waiting:
            waiting.pop()()
        publish(*arguments)

    monkeypatch.setattr(effects, "publish", interrupted)
    return waiting.append


@pytest.mark.parametrize("reuse", [False, True])
def test_all_steps_read_the_same_files_despite_a_concurrent_append(reuse, before_the_next_commit):
    append("t", 1, 1)
    totals = Dataset.read("t").aggregate("day", total=("n", "sum"))
    before_the_next_commit(lambda: append("t", 1, 2))
    joined = (
        Dataset.read("t/").join(totals, on="day", broadcast=True).collect(reuse=reuse, **INLINE)
    )
    assert joined == [{"day": 1, "n": 1, "total": 1}]


@pytest.mark.parametrize("reuse", [False, True])
def test_an_input_is_listed_when_its_first_step_begins(reuse, before_the_next_commit):
    append("t", 1, 1)
    days = Dataset.from_items([{"day": 1}]).distinct()
    before_the_next_commit(lambda: append("t", 1, 2))
    assert Dataset.read("t").join(days, on="day", broadcast=True).count(reuse=reuse, **INLINE) == 2


@pytest.mark.max_cases(slow=3)
@pytest.mark.parametrize("overwrite", [True, "partitions"])
@pytest.mark.parametrize(
    ("table", "read"),
    [("t", "{}/t/day=1"), ("{}/t", "link/*/*"), ("t", "file://{}/t"), ("local://{}/t",) * 2],
)
def test_overwriting_an_input_fails_after_a_concurrent_append(
    table, read, overwrite, tmp_path, before_the_next_commit
):
    table, read = table.format(tmp_path), read.format(tmp_path)
    (tmp_path / "link").symlink_to("t")
    append(table, 1, 1)
    before_the_next_commit(lambda: append(table, 1, 2))
    how = {"format": "jsonlines", "partition_by": "day", "overwrite": overwrite, **INLINE}
    with pytest.raises(JobFailed, match="another program has written day=1/part-"):
        Dataset.read(read).write(table, **how)
    assert sorted(one.name for one in (tmp_path / "t").iterdir()) == ["_SUCCESS", "day=1"]
    Dataset.read(read).write(table, **how)
    assert numbers(table) == [1, 2]


def test_partition_overwrite_preserves_concurrent_append_to_another_partition(
    before_the_next_commit,
):
    append("t", 1, 1)
    before_the_next_commit(lambda: append("t", 2, 2))
    how = {"format": "jsonlines", "partition_by": "day", "overwrite": "partitions"}
    Dataset.read("t").write("t", **how, **INLINE)
    assert numbers("t") == [1, 2]


def test_new_leader_restores_the_original_input_listing(monkeypatch):
    monkeypatch.setattr(saved_subjobs.journal, "KEY_BYTES", 20)
    store, spec = MemoryStore(), job_spec(inputs=("/t",), output="/t", overwrite=True)
    first, second = (Run("run", spec, None, "store", "/work") for _ in range(2))
    files.write(store, "/t/part-00000", io.BytesIO(b"a\n"))
    effects.plan_first(store, first)
    saved_subjobs.save_layout(store, first, first.last, 1)
    files.write(store, "/t/part-00001", io.BytesIO(b"b\n"))
    takeover.load(store, second, {}, False)
    assert effects.plan_splits(store, second, second.last) == first.last.layout
    with pytest.raises(InputChanged, match="has written part-00001"):
        second.listings.check_unchanged(store, is_part)
