"""Joins handle sides that are larger than their files, and unions scale to many datasets."""

import gzip
import zipfile

import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from mapreduce import Dataset
from mapreduce.dataset.plan import sizes
from mapreduce.dataset.shuffles import joins
from mapreduce.engine.tasks import broadcast
from mapreduce.engine.usercode.isolation.codestate import CodeState

INLINE = {"runner": "inline"}


def write(path, rows):
    lines = b"".join(b"%d\t%s\n" % (number, b"x" * 1000) for number in range(rows))
    if path.suffix == ".parquet":
        pq.write_table(pa.table({"id": range(rows), "text": ["x" * 1000] * rows}), path)
    elif path.suffix == ".zip":
        with zipfile.ZipFile(path, "w", zipfile.ZIP_DEFLATED) as archive:
            archive.writestr("side.txt", lines)
    else:
        path.write_bytes(gzip.compress(lines))


@pytest.mark.parametrize("name", ["side.parquet", "side.txt.gz", "side.zip"])
@pytest.mark.parametrize(("rows", "small_side"), [(90, 1), (110, None)])
def test_uncompressed_size_decides_whether_join_side_is_broadcast(
    name, rows, small_side, tmp_path, monkeypatch
):
    monkeypatch.setattr(sizes, "SMALL_BYTES", 100_000)
    write(tmp_path / name, rows)
    assert (tmp_path / name).stat().st_size < 10_000
    joined = Dataset.range(10**6).join(Dataset.read(tmp_path / name))
    assert joined.small_sides() == [small_side]


@pytest.mark.slow
@pytest.mark.parametrize(("chosen", "kind"), [(None, "SpilledTable"), (True, "Table")])
def test_automatically_broadcast_side_spills_to_disk_if_it_grows_large(chosen, kind, monkeypatch):
    monkeypatch.setattr(joins, "BROADCAST_BYTES", 1000)
    tables, table = [], broadcast.table
    monkeypatch.setattr(broadcast, "table", lambda *all: tables.append(table(*all)) or tables[-1])
    pictures = [(number % 4, [bytes([number]) * 500 * (number % 3)]) for number in range(12)]
    side = Dataset.range(12).map(pictures.__getitem__)
    joined = Dataset.range(5).map(lambda n: (n, "a")).join(side, "left", broadcast=chosen)
    expected = [(key, ("a", value)) for key, value in sorted(pictures, key=lambda pair: pair[0])]
    assert joined.collect(**INLINE) == [*expected, (4, ("a", None))]
    assert {type(one).__name__ for one in tables} == {kind}


def union_of(count, function_for):
    dataset = Dataset.range(0)
    for number in range(count):
        dataset = dataset.union(Dataset.range(2, per_task=1).map(function_for(number)))
    return dataset


@pytest.mark.long
def test_cost_of_restoring_task_state_grows_linearly_with_union_size(monkeypatch):
    compared, restore = [], CodeState.restore
    monkeypatch.setattr(
        CodeState, "restore", lambda self: compared.append(self.size_bytes) or restore(self)
    )

    def work(count):
        compared.clear()
        found = union_of(count, lambda number: lambda _: number).collect(**INLINE)
        assert found == sorted([*range(count)] * 2)
        return sum(compared)

    assert work(60) < 4 * work(20)


@pytest.mark.slow
def test_tasks_of_large_union_share_no_closure_state():
    shared, calls = [], 0

    def function_for(number):
        own = []

        def seen(item):
            nonlocal calls
            before = len(shared), len(own), calls
            calls += 1
            if number % 3:
                (shared if number % 3 == 1 else own).append(item)
            return before

        return seen

    assert set(union_of(24, function_for).collect(**INLINE)) == {(0, 0, 0)}
    assert (shared, calls) == ([], 0)
