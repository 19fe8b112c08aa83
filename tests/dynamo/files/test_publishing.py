"""Tests for copying, moving, listing and backing up a folder while a job publishes to it."""

import io
from contextlib import suppress
from itertools import count
from types import SimpleNamespace

import msgspec
import pytest

from dynamo import files
from dynamo.backup import maintenance
from dynamo.cli.store import deletion, file_transfer
from dynamo.cli.store.backup import _surplus, described
from dynamo.errors import BatchFailed, BeingPublished, QuorumFailed, RequestError
from dynamo.files import publishing
from dynamo.s3 import listing
from dynamo.s3.call import Call
from dynamo.s3.errors import translated
from dynamo.s3.messages import Request
from dynamo.store import MemoryStore
from mapreduce.data import remote
from mapreduce.data.outputs.url import UrlOutput
from mapreduce.runners.cluster import transfers
from tests.dynamo.backup.stores import back_up, local, restore
from tests.dynamo.file_system.file_systems import contents, in_memory

PARTS = ("Year=1/part-00000", "part-00000", "part-00001")


def write(store, path, data=b""):
    files.write(store, path, io.BytesIO(data))


def commit(store, text):
    """Replace /data/out as a job does, yielding after each step."""
    write(store, "/data/out/_PUBLISHING")
    yield
    for name in ("_SUCCESS", *PARTS):
        store.delete(f"/data/out/{name}")
        yield
    for name in (*PARTS, "_SUCCESS"):
        write(store, f"/data/out/{name}", text)
        yield
    store.delete("/data/out/_PUBLISHING")


def whole(text, folder="/data/out"):
    return {f"{folder}/{name}": text for name in (*PARTS, "_SUCCESS")}


def files_under(store, folder):
    """Return the files under `folder`, ignoring `_PUBLISHING` if `_SUCCESS` exists."""
    found = {path: data for path, data in contents(store).items() if path.startswith(folder)}
    if f"{folder}/_SUCCESS" in found:
        found.pop(f"{folder}/_PUBLISHING", None)
    return found


class Racing(MemoryStore):
    """A store that calls `happen` after `calls_left` reads and listings."""

    calls_left = -1

    def _count(self):
        self.calls_left -= 1
        if self.calls_left == 0:
            self.happen()

    def _read_many(self, keys, options):
        self._count()
        return super()._read_many(keys, options)

    def _list(self, *arguments):
        self._count()
        return super()._list(*arguments)


def with_output():
    store = Racing()
    write(store, "/data/other", b"other")
    list(commit(store, b"old"))
    return store


@pytest.fixture(autouse=True)
def no_wait(monkeypatch):
    monkeypatch.setattr(publishing, "WAIT_S", 0.0)


@pytest.fixture
def half_published():
    """Return a store whose commit has paused before the last part. `store.rest()` resumes it."""
    store = with_output()
    steps = commit(store, b"new")
    for _ in range(len(PARTS) + 4):
        next(steps)
    store.rest = lambda *_: list(steps)
    return store


@pytest.fixture
def ends_in_the_wait(half_published, monkeypatch):
    monkeypatch.setattr(publishing, "WAIT_S", 1e6)
    monkeypatch.setattr(
        publishing, "time", SimpleNamespace(monotonic=lambda: 0.0, sleep=half_published.rest)
    )


# Copies and moves --------------------------------------------------------------------------------


@pytest.mark.parametrize("source", ["/data/out", "/data/", "/data/out/part-*", "/data/out/Year=1"])
@pytest.mark.parametrize("call", ["copy", "mv", "get"])
def test_partly_published_output_is_neither_copied_nor_moved(
    half_published, call, source, tmp_path
):
    before, target = contents(half_published), f"{tmp_path}/" if call == "get" else "/copy/"
    with pytest.raises(BeingPublished, match="publishing its output in '/data/out'"):
        getattr(in_memory(half_published), call)(source, target, recursive=True)
    assert contents(half_published) == before
    assert not list(tmp_path.iterdir())


def test_partly_published_output_allows_single_file_copy_and_delete(half_published):
    fs = in_memory(half_published)
    fs.copy("/data/out/part-00000", "/saved", recursive=True)
    fs.rm("/data/out", recursive=True)
    assert contents(half_published) == {"/data/other": b"other", "/saved": b"new"}


@pytest.mark.slow
@pytest.mark.parametrize("call", ["copy", "mv"])
@pytest.mark.parametrize("steps", [3, 7, 100])
def test_copy_racing_with_a_commit_is_complete_or_fails(call, steps):
    refusals = 0
    for moment in range(1, 100):
        store = with_output()
        store.calls_left = moment
        store.happen = lambda store=store: list(zip(range(steps), commit(store, b"new")))
        try:
            getattr(in_memory(store), call)("/data/out", "/copy", recursive=True)
        except (BeingPublished, FileNotFoundError, BatchFailed):
            assert "/copy/_SUCCESS" not in contents(store)
            refusals += 1
        else:
            if store.calls_left > 0:
                break
            assert files_under(store, "/copy") in (whole(b"old", "/copy"), whole(b"new", "/copy"))
    assert refusals


def test_failed_copy_writes_no_success_marker(monkeypatch):
    store = with_output()

    def refuse(key, value, options, write=store._write):
        if key == "/copy/part-00001":
            raise QuorumFailed("put", key, 2, [], ["n1"], 1.0)
        return write(key, value, options)

    monkeypatch.setattr(store, "_write", refuse)
    with pytest.raises((BatchFailed, QuorumFailed)):
        in_memory(store).copy("/data/out", "/copy", recursive=True)
    assert list(files_under(store, "/copy")) == ["/copy/Year=1/part-00000", "/copy/part-00000"]


class Killed(BaseException):
    pass


def stopped_at_each_write(prepare, act, error):
    """Yield one store for each write of `act`, in which that write has raised `error`."""
    for moment in count():
        store, writes = prepare(), count()

        def stop(*arguments, write=store._write, writes=writes, moment=moment):
            if next(writes) == moment:
                raise error
            return write(*arguments)

        store._write = stop
        with suppress(Killed, BatchFailed, QuorumFailed):
            act(in_memory(store))
        del store._write
        if next(writes) <= moment:
            assert moment > len(PARTS)
            return
        yield store


def with_two_outputs():
    store = with_output()
    for path, data in whole(b"older", "/copy").items():
        write(store, path, data)
    return store


STOPS = [Killed(), QuorumFailed("put", "key", 2, [], ["n1"], 1.0)]


@pytest.mark.slow
@pytest.mark.parametrize("error", STOPS)
@pytest.mark.parametrize("prepare", [with_output, with_two_outputs])
@pytest.mark.parametrize("call", ["copy", "mv"])
def test_interrupted_copy_or_move_never_marks_partial_output_as_complete(call, prepare, error):
    def act(fs):
        getattr(fs, call)("/data/out/", "/copy", recursive=True)

    for store in stopped_at_each_write(prepare, act, error):
        source, target = files_under(store, "/data/out"), files_under(store, "/copy")
        if "/data/out/_SUCCESS" in source:
            assert source == whole(b"old")
        else:
            assert target == whole(b"old", "/copy")
        if "/copy/_SUCCESS" in target:
            assert target in (whole(b"old", "/copy"), whole(b"older", "/copy"))
        if source:
            act(in_memory(store))
        assert files_under(store, "/copy") == whole(b"old", "/copy")
        assert files_under(store, "/data/out") == ({} if call == "mv" else whole(b"old"))


def delete_by_command(fs):
    deletion._delete(fs.store, fs.store.multi_get(whole(b"")), purge=False, folders=[])


@pytest.mark.slow
@pytest.mark.parametrize("error", STOPS)
@pytest.mark.parametrize("delete", [delete_by_command, lambda fs: fs.rm("/data", recursive=True)])
def test_interrupted_delete_never_leaves_partial_output_marked_as_complete(delete, error):
    for store in stopped_at_each_write(with_output, delete, error):
        left = files_under(store, "/data/out")
        assert left == whole(b"old") or "/data/out/_SUCCESS" not in left


def get_by_command(fs, folder):
    file_transfer.download(fs.store, file_transfer.plan_downloads(fs.store, "/data/out", folder))


def put_by_command(fs, folder):
    transfers.upload(fs.store, file_transfer.plan_uploads([str(folder)], "/up", recursive=True))


@pytest.mark.parametrize(
    "get", [get_by_command, lambda fs, folder: fs.get("/data/out/", str(folder), recursive=True)]
)
@pytest.mark.parametrize("over_older", [False, True])
def test_failed_download_leaves_no_success_marker(get, over_older, tmp_path):
    if over_older:
        (tmp_path / "_SUCCESS").write_text("older")
    (tmp_path / "part-00001").mkdir()
    with pytest.raises(IsADirectoryError):
        get(in_memory(with_output()), tmp_path)
    assert not (tmp_path / "_SUCCESS").exists()


@pytest.mark.parametrize(
    "put", [put_by_command, lambda fs, folder: fs.put(f"{folder}/", "/up", recursive=True)]
)
@pytest.mark.parametrize("over_older", [False, True])
def test_failed_upload_leaves_no_success_marker(put, over_older, tmp_path, monkeypatch):
    store = with_output()
    if over_older:
        write(store, "/up/_SUCCESS", b"older")
    get_by_command(in_memory(store), tmp_path)

    def refuse(key, value, options, write=store._write):
        if key == "/up/part-00001":
            raise RequestError("refused")
        return write(key, value, options)

    monkeypatch.setattr(store, "_write", refuse)
    with pytest.raises((BatchFailed, RequestError)):
        put(in_memory(store), tmp_path)
    assert list(files_under(store, "/up")) == ["/up/Year=1/part-00000", "/up/part-00000"]


# Listings during a commit ------------------------------------------------------------------------


def through_fsspec(method, path):
    return lambda store, strict: str(
        getattr(in_memory(store, strict_listings=strict), method)(path)
    )


def through_s3(prefix, **query):
    def listed(store, strict):
        fields = {"list-type": "2", "prefix": prefix, **query}
        request = Request("GET", b"/data", "/data", fields, {})
        return listing.list_objects_v2(Call(request, None, store, strict)).body.decode()

    return listed


LISTINGS = {
    "ls": through_fsspec("ls", "/data/out"),
    "find": through_fsspec("find", "/data"),
    "glob": through_fsspec("glob", "/data/out/part-*"),
    "S3 bucket": through_s3(""),
    "S3 folder": through_s3("out/", delimiter="/"),
    "S3 parts": through_s3("out/part-"),
    "S3 later page": through_s3("", **{"start-after": "out/part"}),
}
PARTITIONS = {"ls": through_fsspec("ls", "/data/out/Year=1"), "S3": through_s3("out/Year=1/")}


@pytest.mark.usefixtures("ends_in_the_wait")
@pytest.mark.parametrize("strict", [False, True])
@pytest.mark.parametrize("way", LISTINGS)
def test_a_listing_waits_for_the_end_of_a_commit(half_published, way, strict):
    assert "part-00001" in LISTINGS[way](half_published, strict)


@pytest.mark.parametrize("listed", [*LISTINGS.values(), *PARTITIONS.values()])
def test_listing_of_a_stalled_commit_shows_existing_files_unless_strict(half_published, listed):
    assert "part-00000" in listed(half_published, False)
    with pytest.raises(BeingPublished, match="'/data/out'") as raised:
        listed(half_published, True)
    assert translated(raised.value).status == 503


@pytest.mark.parametrize("path", ["/data/out", "/data", "/data/o*", "/data/out/*"])
def test_stalled_commit_can_be_deleted_but_not_listed_by_default(half_published, path):
    fs = in_memory(half_published, listings_expiry_time=60)
    with pytest.raises(BeingPublished):
        fs.ls("/data/out")
    fs.rm(path, recursive=True)
    assert not files_under(half_published, "/data/out")


def test_listing_that_has_missed_the_marker_is_refused(half_published):
    paths = ["/data/out/part-00000"]
    with pytest.raises(BeingPublished):
        publishing.listed(half_published, lambda: paths, list, is_strict=True)


def test_jobs_open_the_store_without_strict_listings():
    for url in "dynamo:///data/out", "dynamo:///a::b":
        assert not remote.opened(url)[0]._is_strict


def test_repeated_listings_wait_for_the_same_commit_only_once(half_published, monkeypatch):
    slept = []
    clock = SimpleNamespace(monotonic=lambda: sum(slept), sleep=slept.append)
    monkeypatch.setattr(publishing, "WAIT_S", 2.0)
    monkeypatch.setattr(publishing, "time", clock)
    for _ in range(3):
        in_memory(half_published, strict_listings=False).ls("/data/out")
    assert sum(slept) == pytest.approx(2.0, abs=0.1)


def test_a_commit_through_fsspec_does_not_wait_for_itself(half_published, monkeypatch):
    fs = in_memory(half_published, strict_listings=True)
    monkeypatch.setattr(remote, "opened", lambda url, **options: (fs, "/data/out"))
    assert "part-00000" in UrlOutput("dynamo:///data/out").names()


# Backups during a commit -------------------------------------------------------------------------


@pytest.fixture
def folder(tmp_path):
    return local(tmp_path / "backups")


def restored(folder, store=None):
    store = store or MemoryStore()
    restore(folder, store)
    return store


def test_backup_skips_partly_published_output_with_a_warning(half_published, folder):
    backup = back_up(half_published, folder).backup
    assert contents(restored(folder)) == {"/data/other": b"other"}
    assert "/data/out is left out" in backup.warnings[0]
    assert (described(backup)["incomplete"], described(backup)["files"]) == (["/data/out"], 1)


@pytest.mark.usefixtures("ends_in_the_wait")
def test_a_backup_waits_for_a_short_commit(half_published, folder):
    assert not back_up(half_published, folder).backup.warnings
    assert files_under(restored(folder), "/data/out") == whole(b"new")


@pytest.mark.slow
@pytest.mark.parametrize("steps", [3, 7, 100])
def test_backup_racing_with_a_commit_saves_all_output_or_reports_it_incomplete(tmp_path, steps):
    for moment in range(1, 100):
        store, folder = with_output(), local(tmp_path / str(moment))
        store.calls_left = moment
        store.happen = lambda store=store: list(zip(range(steps), commit(store, b"new")))
        backup = back_up(store, folder).backup
        if store.calls_left > 0:
            break
        expected = [{}] if backup.incomplete else [whole(b"old"), whole(b"new")]
        assert files_under(restored(folder), "/data/out") in expected
    assert moment > 5


@pytest.mark.slow
def test_restore_does_not_replace_complete_output_with_a_mix_of_two_runs(folder):
    store = with_output()

    def again_and_again():
        list(commit(store, b"new"))
        store.calls_left = 1

    store.calls_left, store.happen = 1, again_and_again
    assert back_up(store, folder).backup.incomplete == ("/data/out",)
    with pytest.raises(BeingPublished):
        in_memory(restored(folder)).copy("/data/out", "/copy", recursive=True)
    assert files_under(restored(folder, with_output()), "/data/out") == whole(b"old")


@pytest.mark.slow
def test_pruning_keeps_the_last_backup_with_the_complete_output(half_published, folder, capsys):
    for store in (with_output(), with_output(), half_published, half_published):
        back_up(store, folder)
    assert _surplus(folder, 1) == [3, 1]
    assert (
        "backup 2 is not dropped: it is the last backup with a complete copy of /data/out"
        in capsys.readouterr().err
    )
    half_published.rest()
    back_up(half_published, folder)
    assert _surplus(folder, 1) == [4, 3, 2, 1]


@pytest.mark.slow
def test_partial_output_in_an_old_format_backup_is_not_considered_complete(half_published, folder):
    first, second, third = (
        back_up(one, folder).backup for one in (with_output(), half_published, half_published)
    )
    silent = msgspec.structs.replace(second, left_out=(), incomplete=(), warnings=())
    assert maintenance.last_whole(folder, [third, silent, first]) == {"/data/out": 1}
