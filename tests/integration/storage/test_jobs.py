"""Fails each of a job's calls to its storage in turn, once or from then on.

The job must give exactly the right rows, or fail. After a failure, the old output must be intact,
or be recoverable as docs/guides/tables.md describes.
"""

import itertools
import posixpath
from typing import NamedTuple

import deltalake
import pyarrow as pa
import pytest

from dynamo.errors import DynamoError
from mapreduce import Dataset
from tests.integration.storage import storages
from tests.integration.storage.storages import Fault, Sample

ONCE = {"runner": "inline", "max_attempts": 1}
FAILURES = (DynamoError, OSError)

OLD = [{"id": 1, "day": "mon"}, {"id": 2, "day": "mon"}, {"id": 3, "day": "tue"}]
NEW = [{"id": 4, "day": "tue"}, {"id": 5, "day": "wed"}]
LATER = [{"id": 6, "day": "thu"}]


class Read(NamedTuple):
    path: str
    ids: list[int]


READS = {
    "nested folder": Read("nested/", [1, 2, 3]),
    "glob": Read("nested/*/**/*.jsonl", [2, 3]),
    "partition": Read("table/day=mon/", [1, 2]),
    "delta table": Read("lake/delta/", [1, 3]),
    "delta partition": Read("lake/delta/day=mon/", [1]),
    "above a delta table": Read("lake/", [1, 3]),
    "delta partition by glob": Read("lake/delta/day=mon/*.parquet", [1]),
}


class Write(NamedTuple):
    options: dict[str, object]
    ids: list[int]


WRITES = {
    "overwrite": Write({"overwrite": True}, [4, 5]),
    "append": Write({"append": True}, [1, 2, 3, 4, 5]),
    "partitions": Write({"overwrite": "partitions"}, [1, 2, 4, 5]),
}


def ids_in(url):
    return sorted(row["id"] for row in Dataset.read(url).collect(**ONCE))


def write(rows, url, **options):
    Dataset.from_items(rows).write(url, format="jsonlines", partition_by="day", **options, **ONCE)


@pytest.fixture(scope="module")
def template(tmp_path_factory):
    folder = tmp_path_factory.mktemp("template")
    for number, name in enumerate(["a.jsonl", "x/b.jsonl", "x/y/c.jsonl"], 1):
        (folder / "nested" / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / "nested" / name).write_text(f'{{"id": {number}}}\n')
    write(OLD, folder / "table", append=True)
    deltalake.write_deltalake(folder / "lake/delta", pa.Table.from_pylist(OLD), partition_by="day")
    deltalake.DeltaTable(folder / "lake/delta").delete("id = 2")
    return folder


ALL = Sample(1)


def cases(kinds, works, *, local, others):
    """Parametrize a test with each storage and work, and with the faults to try.

    `make test` tries a few on a local folder, so that it runs on the newest Python too. CI adds
    the sample `local` there, and the sample `others` for every third work on each other storage.
    """
    rows = []
    for (i, kind), (j, work) in itertools.product(enumerate(kinds), enumerate(works)):
        samples = {"all": (ALL, pytest.mark.long)}
        if kind == "local":
            samples["few"] = Sample(1 / 100), ()
            samples["sample"] = local, pytest.mark.slow
        elif (i + j) % 3 == 0:
            samples["sample"] = others, pytest.mark.slow
        rows += [
            pytest.param(kinds[kind], works[work], sample, marks=marks, id=f"{kind}-{work}-{name}")
            for name, (sample, marks) in samples.items()
        ]
    return pytest.mark.parametrize(("opened", "work", "sample"), rows)


@pytest.mark.guarantee("a call to the input's storage fails")
@cases(
    storages.READABLE, READS, local=Sample(1 / 2, lengths=(1,)), others=Sample(1 / 8, lengths=(1,))
)
def test_job_reads_the_right_rows_or_fails(opened, work, sample, template, tmp_path, request):
    with opened(tmp_path) as storage:
        url = f"{storage.copy_of(template)[1]}/{work.path}"
        with storage.suffering(counting := Fault()):
            assert ids_in(url) == work.ids
        wrong = []
        for fault in sample.faults(counting.calls, request.node.name):
            try:
                with storage.suffering(fault):
                    ids = ids_in(url)
            except FAILURES:
                continue
            if ids != work.ids:
                wrong.append(f"{fault}: {ids}")
        assert not wrong, "\n".join(wrong)


@pytest.mark.max_cases(slow=5)
@pytest.mark.guarantee("a call to the output's storage fails")
@cases(storages.WRITABLE, WRITES, local=Sample(1 / 4, lengths=(1,)), others=Sample(1 / 250))
def test_job_writes_the_right_rows_or_keeps_the_old_ones(
    opened, work, sample, template, tmp_path, request
):
    def outcome(fault):
        """Write a copy of the table under a fault. Return what is wrong afterwards, or None."""
        path, url = storage.copy_of(template / "table")
        problem = write_and_check(fault, path, url)
        storage.fs.rm(path, recursive=True)  # each listing in moto reads the whole bucket
        return problem

    def write_and_check(fault, path, url):
        try:
            with storage.suffering(fault):
                write(NEW, url, **work.options)
        except FAILURES as error:
            # If the storage goes on failing, a job may not learn that its commit is complete.
            allowed = [[1, 2, 3], work.ids] if fault.length > 1 else [[1, 2, 3]]
            ids = recovered(storage.fs, path, url, work)
            return None if ids in allowed else f"{fault}: {ids} after {error!r}"
        ids = ids_in(url)
        return None if ids == work.ids else f"{fault}: {ids}"

    with opened(tmp_path) as storage:
        counting = Fault()
        assert outcome(counting) is None
        faults = sample.faults(counting.calls, request.node.name)
        wrong = list(filter(None, map(outcome, faults)))
        assert not wrong, "\n".join(wrong)


def recovered(fs, path, url, work):
    """Follow the manual after a failed job, and return the ids that the table then contains.

    A reader before the recovery must get the same ids, or be refused.
    """
    try:
        before = ids_in(url)
    except FAILURES:
        before = None
    fs.invalidate_cache()
    for lock in fs.glob(f"{path}/_lock-*"):
        fs.rm_file(lock)
    is_locked = "://" not in url or url.startswith("file://") or work is not WRITES["overwrite"]
    if before is None and not is_locked:
        restore_by_hand(fs, path)
    write(LATER, url, append=True)
    *ids, later = ids_in(url)
    assert later == LATER[0]["id"]
    assert before in (ids, None)
    return ids


def restore_by_hand(fs, path):
    assert not fs.exists(f"{path}/_SUCCESS")
    [backup] = fs.glob(f"{path}/_backup-*")
    if fs.exists(f"{backup}/_complete"):
        for part in fs.glob(f"{path}/day=*/part-*"):
            fs.rm_file(part)
    for file in *fs.glob(f"{backup}/day=*/part-*"), f"{backup}/_SUCCESS":
        fs.mv(file, posixpath.join(path, posixpath.relpath(file, backup)))
    fs.rm(backup, recursive=True)
    for marker in fs.glob(f"{path}/_UPDATE") + fs.glob(f"{path}/_PUBLISHING"):
        fs.rm_file(marker)
