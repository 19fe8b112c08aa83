"""The search for logs and markers breaks no job on plain files, and misses no log that was seen."""

import io
from contextlib import contextmanager
from pathlib import Path
from urllib.parse import unquote

import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from mapreduce import Dataset
from mapreduce.data import inputs
from mapreduce.errors import JobError
from tests.integration.storage import storages
from tests.mapreduce import logins
from tests.mapreduce.data.inputs.places import StorePlace, WithRanges, served

deltalake = pytest.importorskip("deltalake")

pytestmark = pytest.mark.slow


def ids_in(url):
    return sorted(row["id"] for row in Dataset.read(url).collect(runner="inline", max_attempts=1))


@pytest.fixture
def folder(tmp_path):
    """A folder with plain files in `plain`, and a Delta table whose only row has the id 1."""
    rows = pa.table({"id": [1, 2], "day": ["mon", "mon"]})
    pq.write_to_dataset(rows, tmp_path / "plain", partition_cols=["day"])
    (tmp_path / "csv").mkdir()
    (tmp_path / "csv/part-00000.csv").write_text("id\nx\n")
    deltalake.write_deltalake(tmp_path / "delta", rows, partition_by="day")
    deltalake.DeltaTable(tmp_path / "delta").delete("id = 2")
    return tmp_path


def web(folder, status):
    """Serve a folder, and answer with `status` for missing files."""

    class Handler(WithRanges):
        def send_error(self, code, *arguments):
            super().send_error(status)

    return served(Handler, folder)


@contextmanager
def ftp(folder, is_refused):
    class Handler(logins.FTPHandler):
        def process_command(self, command, *arguments, **options):
            if command in ("MLST", "MLSD", "LIST", "RETR") and is_refused(arguments[0]):
                return self.respond("550 Permission denied.")
            return super().process_command(command, *arguments, **options)

    with logins.ftp_server(Handler) as server:
        yield f"{server.address}{folder}"


@pytest.mark.max_cases(slow=1)
@pytest.mark.parametrize("status", [400, 401, 403])
def test_web_server_that_forbids_missing_paths_is_read(folder, status):
    with web(folder, status) as address:
        for path in "plain/", "plain/day=mon/", "plain/*/*.parquet":
            assert ids_in(f"{address}/{path}") == [1, 2]
        assert ids_in(f"{address}/csv/") == ids_in(f"{address}/csv/part-00000.csv?s=1") == ["x"]
        assert ids_in(f"{address}/delta/") == ids_in(f"{address}/delta/day%3Dmon/") == [1]


@pytest.mark.parametrize("status", [429, 503])
def test_failed_search_for_a_log_on_a_web_server_fails_the_job(folder, status):
    class Handler(WithRanges):
        def send_head(self):
            return self.send_error(status) if "_delta_log" in self.path else super().send_head()

        def list_directory(self, path):
            page = super().list_directory(path).read()
            return io.BytesIO(page.replace(b'href="_delta_log/"', b'name="_delta_log/"'))

    with served(Handler, folder) as address, pytest.raises(JobError, match=f"{status}.*again"):
        ids_in(f"{address}/delta/")


def test_web_server_that_fails_for_missing_paths_is_read_file_by_file(folder):
    [file] = (folder / "plain").rglob("*.parquet")
    (folder / "ids.csv").write_text("id\nx\n")
    with web(folder, 500) as address:
        with pytest.raises(JobError, match="give each file's URL"):
            ids_in(f"{address}/plain/")
        assert ids_in(f"{address}/{file.relative_to(folder)}") == [1, 2]
        assert ids_in(f"{address}/ids.csv") == ["x"]


@pytest.mark.parametrize("partition", ["day=mon/", "day%3Dmon/", "day=mon/*.parquet"])
def test_failed_probe_above_a_partition_on_a_web_server_fails_the_job(folder, partition):
    with web(folder, 500) as address, pytest.raises(JobError, match="500"):
        ids_in(f"{address}/plain/{partition}")


def test_web_server_that_allows_no_wildcard_in_a_path_can_be_read_with_a_glob(folder):
    class Strict(WithRanges):
        def send_error(self, code, *arguments):
            super().send_error(400 if "*" in self.path else code)

    with served(Strict, folder) as address:
        assert ids_in(f"{address}/plain/day=mon/*.parquet") == [1, 2]


@pytest.mark.max_cases(slow=5)
@pytest.mark.parametrize("status", [403, 404, 500])
@pytest.mark.parametrize(
    ("path", "affected"),
    [("", "_delta_log"), ("delta/", "_delta_log"), ("delta/day=mon/", "1.json")],
)
def test_every_error_fails_the_job_once_a_listing_has_shown_the_log(folder, status, path, affected):
    class Handler(WithRanges):
        def send_head(self):
            return self.send_error(status) if affected in self.path else super().send_head()

    with served(Handler, folder) as address, pytest.raises(JobError, match=r"_delta_log|Delta"):
        ids_in(f"{address}/{path}")


def test_ftp_user_needs_no_rights_above_a_partition(folder):
    with ftp(folder, lambda path: "day=mon" not in path) as address:
        assert ids_in(f"{address}/plain/day=mon/") == [1, 2]


def test_ftp_user_who_can_list_a_log_but_not_read_it_is_refused(folder):
    server = ftp(folder, lambda path: path.endswith(".json"))
    with server as address, pytest.raises(JobError, match="550"):
        ids_in(f"{address}/delta/day=mon/")


def test_s3_user_needs_no_rights_above_a_partition(folder):
    with storages.bucket(folder, "403 AccessDenied") as storage:
        _, url = storage.copy_of(folder / "plain")
        storage.fails = lambda request: "day=mon" not in unquote(request)
        assert ids_in(f"{url}/day=mon/") == [1, 2]


@pytest.mark.long
def test_s3_user_needs_no_rights_on_the_key_of_the_output_folder(folder):
    with storages.bucket(folder, "403 AccessDenied") as storage:
        url = f"{storage.address}/out"
        storage.fails = lambda request: request.startswith("HEAD") and request.endswith("/out")
        for options in {}, {"overwrite": True}:
            Dataset.from_items([{"id": 1}]).write(
                url, format="jsonlines", **options, runner="inline"
            )
        assert ids_in(f"{url}/") == [1]


def test_ftp_server_that_answers_450_for_a_missing_folder_can_be_read_and_written(folder):
    class Handler(logins.FTPHandler):
        def process_command(self, command, *arguments, **options):
            if command == "LIST" and not Path(arguments[0]).exists():
                return self.respond("450 No such file or directory.")
            return super().process_command(command, *arguments, **options)

    with logins.ftp_server(Handler) as server:
        rows = Dataset.read(f"{server.address}{folder}/plain/day=mon")
        rows.write(f"{server.address}{folder}/new/out", format="jsonlines", runner="inline")
    assert ids_in(folder / "new/out") == [1, 2]


def test_log_is_found_on_a_web_server_whose_pages_omit_it(folder):
    class Handler(WithRanges):
        def list_directory(self, path):
            page = super().list_directory(path).read()
            return io.BytesIO(page.replace(b'href="_delta_log/"', b'name="_delta_log/"'))

    (folder / "lake").mkdir()
    (folder / "delta").rename(folder / "lake/delta")
    with served(Handler, folder) as address:
        assert ids_in(f"{address}/lake/") == ids_in(f"{address}/lake/*/*/*.parquet") == [1]


def test_search_in_the_store_reaches_hidden_folders_and_ignores_other_commits(folder):
    place = StorePlace()
    place.put("report/_PUBLISHING", b"")
    for path in filter(Path.is_file, (folder / "delta").rglob("*")):
        place.put(f"2024/_raw/{path.relative_to(folder / 'delta')}", path.read_bytes())
    spec = inputs.InputSpec(place.path("20*/_raw/*/*.parquet"), "parquet")
    [file] = inputs.find("store", spec, place.store, None, task_per_file=False)
    [current] = deltalake.DeltaTable(folder / "delta").file_uris()
    assert Path(file.path).name == Path(current).name
