"""Tests that `dynamo://` loses no file to faults, concurrent writers or invalid paths."""

import itertools
import math
import zipfile
from contextlib import suppress
from pathlib import Path

import pytest
from fsspec.callbacks import Callback

from dynamo import files
from dynamo.errors import CorruptData, DynamoError, IsAFolder, RequestError, Unreachable
from dynamo.files.catalog import naming
from dynamo.store import MemoryStore
from tests.dynamo.file_system.file_systems import contents, in_memory, local_contents, unused_chunks

ONE, TWO = b"1" * 5000, b"2" * 5000


@pytest.fixture
def fs():
    return in_memory()


class Unreliable(MemoryStore):
    """A store that executes every request but loses one reply, after `replies` successes."""

    replies = math.inf

    def _reply(self, result):
        self.replies -= 1
        if self.replies == -1:
            raise Unreachable("no node answered")
        return result

    def _read(self, *arguments):
        return self._reply(super()._read(*arguments))

    def _write(self, *arguments):
        return self._reply(super()._write(*arguments))


def move(fs):
    fs.mv("/d", "/e", recursive=True)


def append(fs):
    with fs.open("/d/1", "ab") as file:
        file.write(b"more")


def append_in_a_transaction(fs):
    with fs.transaction:
        append(fs)


@pytest.mark.slow
@pytest.mark.parametrize("action", [move, append, append_in_a_transaction])
def test_lost_reply_during_a_move_or_append_loses_no_data(action):
    for replies in itertools.count():
        fs = in_memory(Unreliable())
        fs.pipe({"/d/1": ONE, "/d/2": TWO})
        fs.store.replies = replies
        with suppress(DynamoError):
            action(fs)
        if fs.store.replies >= 0:
            break
        assert {data.removesuffix(b"more") for data in contents(fs.store).values()} == {ONE, TWO}
    assert replies > 3


def test_a_failed_download_leaves_the_old_file(tmp_path):
    fs, new = in_memory(Unreliable()), bytes(files.CHUNK_BYTES) + ONE
    fs.pipe("/a", new)
    (tmp_path / "a").write_bytes(TWO)
    for replies in itertools.count():
        fs.store.replies = replies
        with suppress(DynamoError):
            fs.get("/a", str(tmp_path / "a"))
            break
        assert [path.read_bytes() for path in tmp_path.iterdir()] == [TWO]
    assert replies > 2
    assert [path.read_bytes() for path in tmp_path.iterdir()] == [new]


def test_read_retried_after_a_failure_returns_the_right_bytes():
    fs = in_memory(Unreliable())
    fs.pipe("/a", bytes(files.CHUNK_BYTES) + ONE)
    with fs.open("/a") as file:
        file.read(1)
        file.seek(files.CHUNK_BYTES)
        fs.store.replies = 0
        with pytest.raises(Unreachable):
            file.read(3)
        assert file.read(3) == b"111"


def test_a_move_in_a_failed_transaction_keeps_the_file(fs):
    fs.pipe("/a", ONE)
    with pytest.raises(KeyError), fs.transaction:
        fs.mv("/a", "/moved")
        fs.copy("/moved", "/copied")
        raise KeyError
    assert contents(fs.store) == {"/moved": ONE}


def test_move_removes_only_the_files_that_it_copied(fs, monkeypatch):
    fs.pipe({"/d/1": ONE, "/d/deep/2": TWO})
    write = naming.put

    def write_beside_another_program(*arguments):
        monkeypatch.undo()
        failed = write(*arguments)
        fs.pipe({"/d/1": b"newer", "/d/3": b"new"})
        return failed

    monkeypatch.setattr(naming, "put", write_beside_another_program)
    fs.mv("/d", "/e", recursive=True, maxdepth=1)
    assert contents(fs.store) == {"/e/1": ONE, "/d/1": b"newer", "/d/3": b"new", "/d/deep/2": TWO}


@pytest.mark.parametrize(
    ("source", "target", "reason"),
    [
        ("/d", "/d/below", "into itself"),
        ("/", "/all", "into itself"),
        ("/*", "/e/", "into itself|source too"),
        ("/d", "/e", "exists already"),
        (["/d"], ["/e/d"], "exists already"),
        (["/d/x", "/e/d/x"], "/f/", "would both become"),
        (["/d/x", "/e/d/x"], "/d/", "would both become"),
        (["/d/x", "/e/d/x"], ["/e/d/x", "/d/x"], "source too"),
        (["/d/x", "/e/d/x"], ["/f"], "as many targets"),
        (["/d/x", "/missing"], "/f/", "no file '/missing'"),
    ],
)
def test_a_refused_move_changes_nothing(fs, source, target, reason):
    given = {"/d/x": ONE, "/e/d/x": TWO}
    fs.pipe(given)
    with pytest.raises((RequestError, OSError), match=reason):
        fs.mv(source, target, recursive=True)
    assert contents(fs.store) == given


def test_moving_a_list_of_folders_moves_their_files(fs):
    fs.pipe({"/d/1": ONE, "/e/2": TWO})
    fs.mv(["/d", "/e"], ["/f", "/g"], recursive=True)
    assert contents(fs.store) == {"/f/1": ONE, "/g/2": TWO}


def test_path_is_treated_as_a_glob_only_if_it_does_not_exist(fs):
    fs.pipe({"/v[1]": ONE, "/v1": TWO, "/v2": b"", "/v3": b""})
    assert fs.cat("/v[1]") == ONE
    fs.rm("/v[23]")
    assert fs.cat("/v*") == {"/v[1]": ONE, "/v1": TWO}


@pytest.mark.parametrize(
    ("mode", "other", "error"),
    [("ab", "/a", FileExistsError), ("xb", "/a", FileExistsError), ("wb", "/a/b", IsAFolder)],
)
def test_close_raises_if_a_concurrent_writer_took_the_path(fs, mode, other, error):
    with pytest.raises(error), fs.open("/a", mode) as file:
        file.write(ONE)
        fs.pipe(other, TWO)
    assert contents(fs.store) == {other: TWO}
    assert not unused_chunks(fs.store)


def test_put_file_in_create_mode_fails_if_another_writer_is_first(fs, tmp_path):
    (tmp_path / "a").write_bytes(ONE)
    faster = Callback(hooks={"rival": lambda *_, **__: fs.pipe("/a", TWO)})
    with pytest.raises(FileExistsError):
        fs.put_file(str(tmp_path / "a"), "/a", faster, mode="create")
    fs.put_file(str(tmp_path / "a"), "/b", mode="create")
    assert contents(fs.store) == {"/a": TWO, "/b": ONE}


def test_move_resolves_a_name_clash_between_a_file_and_a_folder(fs, tmp_path):
    files.publish_new(fs.store, {"/t": files.of_small_file(ONE), "/t/x": files.of_small_file(TWO)})
    with pytest.raises(RequestError, match="both a file and a folder"):
        fs.get("/t", str(tmp_path), recursive=True)
    fs.mv("/t", "/file")
    assert contents(fs.store) == {"/file": ONE, "/t/x": TWO}


def test_moving_a_folder_with_a_non_file_value_is_refused(fs):
    fs.pipe("/d/a", ONE)
    fs.store.put("/d/b", b"plain")
    with pytest.raises(CorruptData, match="plain value"):
        move(fs)
    assert fs.find("/") == ["/d/a", "/d/b"]


def test_rmdir_removes_only_an_empty_folder(fs):
    fs.mkdir("/d/e")
    with pytest.raises(OSError, match="not an empty folder"):
        fs.rmdir("/d")
    fs.rmdir("/d/e")
    assert fs.ls("/d") == []


@pytest.mark.parametrize("key", ["/d/../kept", "/d/e/../../../x/y", "/d/{}/x", "/d/..", "/d/e/"])
def test_malformed_path_key_cannot_affect_files_outside_its_folder(fs, tmp_path, key):
    fs.pipe({"/d/fine": ONE, "/kept": TWO})
    fs.store.put(key.format(tmp_path), fs.store.get("/d/fine").value)
    for source in ("/d", "/d/", "/d/**", "/", ["/d"]):
        with pytest.raises(RequestError):
            fs.get(source, f"{tmp_path}/one/two", recursive=True)
    assert not local_contents(tmp_path)
    fs.rm("/d", recursive=True)
    assert contents(fs.store) == {"/kept": TWO}


def test_numpy_arrays_of_any_shape_can_be_written_to_a_file(fs):
    numpy = pytest.importorskip("numpy")
    grid = numpy.arange(12.0).reshape(3, 4)
    arrays = [grid, grid.T, grid[:, 1], grid[:0], grid[1, 1], numpy.array(["2020"], "M8[s]")]
    with fs.open("/a", "wb") as file:
        assert [file.write(one) for one in arrays] == [one.nbytes for one in arrays]
        for wrong in ("text", 3, [1], None):
            with pytest.raises(TypeError):
                file.write(wrong)
    assert fs.cat("/a") == b"".join(one.tobytes() for one in arrays)


def test_a_zip_file_is_written_without_seeking(fs):
    with fs.open("/a.zip", "wb") as file, zipfile.ZipFile(file, "w") as archive:
        archive.writestr("one", ONE)
    assert zipfile.ZipFile(fs.open("/a.zip")).read("one") == ONE


@pytest.mark.parametrize("source", ["d", "d/a", "d/*"])
@pytest.mark.parametrize("method", ["put", "get", "copy", "mv"])
def test_path_object_means_what_its_string_means(tmp_path, method, source):
    def result(kind):
        local, fs = tmp_path / kind.__name__, in_memory()
        fs.pipe({"/d/a": ONE, "/d/sub/b": TWO})
        fs.get("/d", str(local / "d"), recursive=True)
        origin = local if method == "put" else Path("/")
        destination = local if method == "get" else Path("/")
        getattr(fs, method)(kind(origin / source), kind(destination / "e"), recursive=True)
        return contents(fs.store), local_contents(local)

    assert result(Path) == result(str)


def write_with_open(fs, local):
    fs.makedirs("/d/sub")
    with fs.open("/d/sub/a", "wb") as file:
        file.write(ONE)


def upload(fs, local):
    (local / "sub").mkdir()
    (local / "sub/a").write_bytes(ONE)
    (local / "unused").mkdir()
    fs.put(str(local), "/d", recursive=True)


def copy_into(fs, local):
    fs.makedirs("/d/sub")
    fs.pipe("/a", ONE)
    fs.copy("/a", "/d/sub")


def move_into(fs, local):
    write_with_open(fs, local)
    fs.mv("/d", "/e", recursive=True)
    fs.mv("/e", "/d", recursive=True)


FILLS = [write_with_open, upload, copy_into, move_into]


@pytest.mark.parametrize("fill", FILLS)
def test_made_folder_is_gone_when_another_process_deletes_its_files(fs, tmp_path, fill):
    fill(fs, tmp_path)
    files.remove(fs.store, "/d/sub/a")
    assert not fs.exists("/d/sub") and not fs.exists("/d")


@pytest.mark.parametrize("method", ["put", "copy", "mv"])
def test_files_go_into_a_made_folder_that_another_process_has_emptied(fs, tmp_path, method):
    write_with_open(fs, tmp_path)
    files.remove(fs.store, "/d/sub/a")
    for name, data in ("one", ONE), ("two", TWO):
        (tmp_path / name).write_bytes(data)
        fs.pipe(f"/{name}", data)
        getattr(fs, method)(tmp_path / name if method == "put" else f"/{name}", "/d/sub")
    assert fs.cat("/d", recursive=True, on_error="omit") == {"/d/sub/one": ONE, "/d/sub/two": TWO}


@pytest.mark.parametrize("fill", FILLS)
@pytest.mark.parametrize("method", ["rm", "rm_file", "mv"])
def test_made_folder_remains_when_this_process_removes_its_files(fs, tmp_path, fill, method):
    fill(fs, tmp_path)
    getattr(fs, method)("/d/sub/a", *["/elsewhere"] * (method == "mv"))
    assert fs.ls("/d/sub") == [] and fs.isdir("/d")
    fs.rm("/d", recursive=True)
    assert not fs.exists("/d")
