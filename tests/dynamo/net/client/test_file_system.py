"""Tests of `dynamo://` with fsspec's own test suite and with libraries that use fsspec."""

import io
import os
import pickle
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import fsspec
import pytest
from fsspec.callbacks import Callback
from fsspec.tests import abstract

from dynamo import files
from dynamo.config import ClusterConfig
from dynamo.errors import RequestError, Unreachable
from dynamo.file_system import DynamoFileSystem
from dynamo.files import CHUNK_BYTES
from dynamo.files.paths import SKIPPED_KEYS
from dynamo.store import MemoryStore
from mapreduce import Job, Mapper
from tests.support import lengths
from tests.support.waiting import DEADLINE_S

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def cluster(common_cluster: ClusterConfig) -> ClusterConfig:
    """Use a one-node cluster, which is enough for file tests and several times faster."""
    return common_cluster


# fsspec's tests -----------------------------------------------------------------------------------


class InMemory(DynamoFileSystem):
    """A `DynamoFileSystem` backed by a `MemoryStore`."""

    store = MemoryStore()


class Fixtures(abstract.AbstractFixtures):  # type: ignore[misc]
    def pytest_generate_tests(self, metafunc: pytest.Metafunc) -> None:
        """Run each test in memory and on a cluster.

        CI runs the glob edge cases only in memory, because matching does not depend on the store
        and other tests cover globs on a cluster.
        """
        in_ci = 1 if metafunc.function.__name__.endswith("_glob_edge_cases") else 2
        stores = lengths.first(["memory", "cluster"], in_ci=in_ci)
        metafunc.parametrize("fs", stores, indirect=True)

    @pytest.fixture
    def fs(self, request: pytest.FixtureRequest, cluster: ClusterConfig) -> DynamoFileSystem:
        if request.param == "memory":
            return InMemory()
        return DynamoFileSystem(config=cluster.path)

    @pytest.fixture
    def fs_path(self, fs: DynamoFileSystem, request: pytest.FixtureRequest) -> Iterator[str]:
        path = f"/{request.function.__name__}"
        yield path
        if fs.exists(path):
            fs.rm(path, recursive=True)


@pytest.mark.max_cases(slow=4)
class TestCopy(Fixtures, abstract.AbstractCopyTests): ...  # type: ignore[misc]


@pytest.mark.max_cases(slow=4)
class TestGet(Fixtures, abstract.AbstractGetTests): ...  # type: ignore[misc]


class TestOpen(Fixtures, abstract.AbstractOpenTests): ...  # type: ignore[misc]


class TestPipe(Fixtures, abstract.AbstractPipeTests): ...  # type: ignore[misc]


@pytest.mark.max_cases(slow=4)
class TestPut(Fixtures, abstract.AbstractPutTests): ...  # type: ignore[misc]


# Behaviour that fsspec's tests do not cover -------------------------------------------------------


@pytest.fixture
def fs(monkeypatch: pytest.MonkeyPatch) -> InMemory:
    monkeypatch.setattr(InMemory, "store", MemoryStore())
    return InMemory()


def test_listings_report_files_folders_and_plain_values(fs: InMemory) -> None:
    many = {f"/b/{number:05d}": b"" for number in range(SKIPPED_KEYS + 10)}
    # Plain values are listed although they are not files.
    fs.store.multi_put(many | {"/plain": b"value"})
    fs.pipe({"/a": b"1", "/b-c": b"22", "/c/d/e": b"333"})
    assert [(info["name"], info["type"], info["size"]) for info in fs.ls("/")] == [
        ("/a", "file", 1),
        ("/b", "directory", 0),
        ("/b-c", "file", 2),
        ("/c", "directory", 0),
        ("/plain", "other", 5),
    ]
    assert fs.ls("/a", detail=False) == ["/a"]
    assert fs.find("/c", withdirs=True) == ["/c", "/c/d", "/c/d/e"]
    assert fs.glob("/*/d/*") == ["/c/d/e"]
    assert abs(fs.modified("/a").timestamp() - fs.info("/a")["mtime"]) < 1e-5
    with pytest.raises(FileNotFoundError, match="no file '/none' in the store"):
        fs.ls("/none")
    with pytest.raises(IsADirectoryError):
        fs.open("/c")


def test_cached_listing_is_refreshed_by_own_writes() -> None:
    fs = InMemory(listings_expiry_time=100)
    fs.pipe("/kept/a", b"")
    assert fs.ls("/kept", detail=False) == ["/kept/a"]
    fs.store.delete("/kept/a")  # Simulate a delete by another program.
    assert fs.ls("/kept", detail=False) == ["/kept/a"]
    fs.pipe("/kept/b", b"")
    assert fs.ls("/kept", detail=False) == ["/kept/b"]
    fs.rm("/kept/b")


def test_info_of_recently_listed_files_comes_from_the_cache(
    fs: InMemory, monkeypatch: pytest.MonkeyPatch
) -> None:
    fs.pipe({"/a/1": b"one", "/a/2": b"two"})
    infos = fs.find("/a", detail=True)
    with monkeypatch.context() as unreachable:
        unreachable.setattr(fs.store, "get", None)
        assert {path: fs.info(path) for path in infos} == infos
    # This write bypasses the file system object.
    files.write(fs.store, "/a/1", io.BytesIO(b"longer"))
    assert fs.size("/a/1") == 6
    fs.ls("/a")
    files.remove(fs.store, "/a/1")
    assert not fs.exists("/a/1")
    fs.ls("/a")
    monkeypatch.setattr("dynamo.file_system.tree.LISTED_S", 0.0)
    fs.store.delete("/a/2")  # Simulate a delete by another program.
    assert not fs.exists("/a/2")


def test_recursive_get_downloads_small_and_large_files(
    fs: InMemory, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("dynamo.files.smallfiles.BATCH_FILES", 3)
    given = {f"/a/{number}/b": bytes(number) for number in range(8)}
    given["/a/large"] = bytes(CHUNK_BYTES * 2 + 1)
    fs.pipe(given)
    done = Callback()
    fs.get("/a/", f"{tmp_path}/", recursive=True, callback=done)
    copied = {f"/a/{file.relative_to(tmp_path)}": file for file in tmp_path.rglob("*")}
    assert {path: file.read_bytes() for path, file in copied.items() if file.is_file()} == given
    assert done.value == done.size
    with pytest.raises(FileNotFoundError):
        fs.get(["/a/0/b", "/a/none"], [f"{tmp_path}/x", f"{tmp_path}/y"])


def test_append_keeps_the_existing_contents(fs: InMemory) -> None:
    for line in ("one\n", "two\n"):
        with fs.open("/log", "a") as file:
            file.write(line)
    assert fs.cat("/log") == b"one\ntwo\n"


def test_a_transaction_publishes_at_its_end_or_not_at_all(fs: InMemory) -> None:
    with fs.transaction:
        fs.pipe("/a", b"1")
        assert not fs.exists("/a")
    assert fs.cat("/a") == b"1"
    with pytest.raises(ZeroDivisionError), fs.transaction:
        fs.pipe("/b", b"2")
        raise ZeroDivisionError
    assert fs.ls("/", detail=False) == ["/a"]
    assert list(fs.store.list("")) == ["/a"]


def test_unreachable_cluster_is_not_reported_as_a_missing_file() -> None:
    class Lost(MemoryStore):
        def get(self, key: str, **options: Any) -> Any:
            raise Unreachable("no node answers")

    class LostFiles(DynamoFileSystem):
        store = Lost()

    fs = LostFiles()
    for call in (fs.exists, fs.isfile, fs.isdir, fs.open, fs.info):
        with pytest.raises(Unreachable):
            call("/a")


def test_url_is_parsed_into_node_address_and_path() -> None:
    fs, path = fsspec.url_to_fs("dynamo://10.0.0.5:7401/books/a.csv")
    assert (type(fs), path) == (DynamoFileSystem, "/books/a.csv")
    assert fs.unstrip_protocol(path) == "dynamo://10.0.0.5:7401/books/a.csv"
    assert pickle.loads(pickle.dumps(fs)) == fs
    with pytest.raises(RequestError, match="three slashes, dynamo:///books"):
        fsspec.url_to_fs("dynamo://books/a.csv")


# Tests on a real cluster --------------------------------------------------------------------------


@pytest.fixture
def default(cluster: ClusterConfig, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("DYNAMO_CONFIG", str(cluster.path))


@pytest.mark.filterwarnings("ignore:.*fork:DeprecationWarning")  # Python 3.12+ warns of forks.
def test_forked_child_can_use_the_file_system(default: None) -> None:
    fs = fsspec.filesystem("dynamo")
    fs.pipe("/forked", b"parent")
    child = os.fork()
    if not child:
        fs.pipe("/forked", fs.cat("/forked") + b" and child")
        os._exit(0)
    assert os.waitpid(child, 0)[1] == 0
    assert fs.cat("/forked") == b"parent and child"


def test_a_job_reads_and_writes_urls(default: None, cluster: ClusterConfig) -> None:
    class Lines(Mapper):
        def map(self, position: int, line: str) -> Iterator[tuple[str, str]]:
            yield line, self.context.input

    fsspec.filesystem("dynamo").pipe({"/in/a": b"to be\n", "/in/b": b"or not\n"})
    # The URL includes the node's address, which tasks need for each input file.
    url = f"dynamo://{cluster.nodes[0].address}/in"
    job = Job("lines", mapper=Lines, reducers=0, output_format="tsv")
    result = job.run(f"{url}/*", output="dynamo:///out", runner="inline")
    assert sorted(result) == [("or not", f"{url}/b"), ("to be", f"{url}/a")]


def test_pandas_reads_and_writes_csv_and_parquet(default: None) -> None:
    pandas = pytest.importorskip("pandas")
    frame = pandas.DataFrame({"word": ["to", "be"], "count": [2, 1]})
    frame.to_csv("dynamo:///pandas/words.csv.gz", index=False)
    frame.to_parquet("dynamo:///pandas/words.parquet")
    assert pandas.read_csv("dynamo:///pandas/words.csv.gz").equals(frame)
    assert pandas.read_parquet("dynamo:///pandas/words.parquet").equals(frame)


def test_dask_reads_csv_and_round_trips_parquet(default: None) -> None:
    dataframe = pytest.importorskip("dask.dataframe")
    fsspec.filesystem("dynamo").pipe({"/dask/in/a": b"to\t2\nbe\t1\n", "/dask/in/b": b"to\t3\n"})
    frame = dataframe.read_csv("dynamo:///dask/in/*", sep="\t", names=["word", "count"])
    frame.to_parquet("dynamo:///dask/out")
    assert len(fsspec.filesystem("dynamo").ls("/dask/out")) == 2
    counts = dataframe.read_parquet("dynamo:///dask/out").groupby("word")["count"].sum()
    assert counts.compute().to_dict() == {"to": 5, "be": 1}


def test_pyarrow_reads_and_writes_a_partitioned_dataset(default: None) -> None:
    import pyarrow
    from pyarrow import dataset

    fs = fsspec.filesystem("dynamo")
    table = pyarrow.table({"year": [2023, 2024, 2024], "count": [1, 2, 3]})
    partitioning = dataset.partitioning(pyarrow.schema([("year", pyarrow.int64())]), flavor="hive")
    options = {"filesystem": fs, "format": "parquet", "partitioning": partitioning}
    dataset.write_dataset(table, "/arrow", **options)
    found = dataset.dataset("/arrow", **options).to_table(filter=dataset.field("year") == 2024)
    assert sorted(found["count"].to_pylist()) == [2, 3]


def test_duckdb_reads_and_writes_parquet(default: None) -> None:
    duckdb = pytest.importorskip("duckdb")
    with duckdb.connect() as connection:
        connection.register_filesystem(fsspec.filesystem("dynamo"))
        connection.sql("copy (select range as n from range(1000)) to 'dynamo:///duck.parquet'")
        assert connection.sql("select sum(n) from 'dynamo:///duck.parquet'").fetchall() == [
            (499500,)
        ]


@pytest.mark.long
def test_duckdb_writes_partitions_and_replaces_files(default):
    duckdb = pytest.importorskip("duckdb")
    rows = "(select range as n, n % 2 as odd, n // 4 as high from range(6))"
    with duckdb.connect() as connection:
        connection.register_filesystem(fsspec.filesystem("dynamo"))
        for option, count in [("", 6), (", append", 12), (", overwrite", 6)]:
            options = f"format parquet, partition_by (odd, high){option}"
            connection.sql(f"copy {rows} to 'dynamo:///duck/parts' ({options})")
            connection.sql("copy (from 'dynamo:///duck/parts/*/*/*.parquet') to 'dynamo:///d.csv'")
            assert len(connection.sql("from 'dynamo:///d.csv'").fetchall()) == count


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_pandas_append_writes_no_second_byte_order_mark(default, encoding):
    frame = pytest.importorskip("pandas").DataFrame({"word": ["é"]})
    for mode in "wa":
        frame.to_csv("dynamo:///appended.csv", mode=mode, header=False, encoding=encoding)
    assert fsspec.filesystem("dynamo").cat("/appended.csv") == "0,é\n0,é\n".encode(encoding)


# fsspec's MMapCache leaves a file open.
@pytest.mark.filterwarnings("ignore:unclosed file:ResourceWarning")
@pytest.mark.parametrize("cache", ["blockcache", "filecache", "simplecache"])
def test_fsspec_cache_serves_old_contents_after_the_file_changes(default, tmp_path, cache):
    url, options = f"{cache}::dynamo:///cached", {cache: {"cache_storage": str(tmp_path)}}
    data = bytes(range(256)) * 20
    with fsspec.open(url, "wb", **options) as file:
        file.write(data)
    for start in (300, 0):
        with fsspec.open(url, **options) as file:
            file.seek(start)
            assert file.read() == data[start:]
        fsspec.filesystem("dynamo").pipe("/cached", b"changed")


@pytest.mark.parametrize("options", [{}, {"config": "cluster.ini"}])
def test_pickled_file_system_keeps_its_cluster_after_chdir(cluster, tmp_path, monkeypatch, options):
    monkeypatch.delenv("DYNAMO_CONFIG", raising=False)
    monkeypatch.chdir(cluster.path.parent)
    fs = DynamoFileSystem(**options)
    fs.pipe("/pickled", b"here")
    sent = pickle.dumps(fs)
    monkeypatch.chdir(tmp_path)
    (tmp_path / "cluster.ini").write_text("that of another cluster")
    assert pickle.loads(sent).cat("/pickled") == b"here"


def test_file_system_pickled_elsewhere_uses_the_local_config(default, tmp_path, monkeypatch):
    with monkeypatch.context() as elsewhere:
        elsewhere.setenv("DYNAMO_CONFIG", str(tmp_path / "not-here.ini"))
        sent = pickle.dumps(DynamoFileSystem())
    assert pickle.loads(sent).store is DynamoFileSystem().store


ENDING_PROGRAM = """
import atexit, sys, fsspec
fs = fsspec.filesystem("dynamo")

@atexit.register
def save():
    fs.pipe("/ending/handler", bytes(9 << 20))

unclosed = fs.open("/ending/unclosed", "w")
unclosed.write("half")
log = fs.open("/ending/log", "a")
print("half", file=log, flush=True)
with fsspec.open("dynamo:///ending/block", "w") as file:
    file.write("whole")
    sys.exit(0)
"""


def test_files_that_are_closed_while_a_program_ends_are_written(default):
    command = [sys.executable, "-c", ENDING_PROGRAM]
    ended = subprocess.run(command, capture_output=True, text=True, timeout=DEADLINE_S, check=True)
    sizes = fsspec.filesystem("dynamo").du("/ending", total=False)
    assert sizes == {"/ending/block": 5, "/ending/handler": 9 << 20}
    assert "/ending/unclosed was not written" in ended.stderr
    assert "/ending/log was not written" in ended.stderr and "Traceback" not in ended.stderr
