"""`dynamo restore` into a store whose outputs and values have changed since the backup.

The data is in a `MemoryStore`. The cluster only reports its members and its free space.
"""

import pytest

from dynamo import files
from dynamo.backup.restoring import Restore
from dynamo.errors import Unreachable
from dynamo.files.catalog import folders
from mapreduce.data.outputs import file_list
from tests.cli.conftest import done, failed
from tests.dynamo.backup.stores import back_up, contents, local, write

pytestmark = pytest.mark.slow

MARKER = {"_SUCCESS": b""}
RUNS = {
    "other names": ({"part-0-1f0c.json": b"old"}, {"part-0-9b7e.json": b"new"}),
    "rare format": ({"part-0-1f0c.lance": b"old"}, {"part-0-9b7e.lance": b"new"}),
    "no numbers": ({"part-aa": b"old"}, {"part-ab": b"new"}),
    "merged": ({"part-00000": b"old"}, {"merged.csv": b"new"}),
    "more parts": ({"part-00000": b"old"}, {"part-00000": b"new", "part-00001": b"new"}),
    "fewer parts": ({"part-00000": b"old", "part-00001": b"old"}, {"part-00000": b"new"}),
    "other partitions": ({"day=1/part-00000": b"old"}, {"day=2/part-00000": b"new"}),
    "listed files": (
        {"a.png": b"old", "_FILES": file_list.encoded(["a.png"])},
        {"may/b.png": b"new", "_FILES": file_list.encoded(["may/b.png"])},
    ),
}


@pytest.fixture
def folder(tmp_path):
    return local(tmp_path / "backups")


@pytest.fixture
def restore(dynamo, common_cluster, folder):
    return lambda *flags: dynamo("restore", folder.url, *flags, "--config", common_cluster.path)


@pytest.fixture
def prepare(store, folder):
    """Return a function that backs up one state of /out, and then replaces that state."""

    def prepare(saved, current):
        for name, data in (saved | MARKER).items():
            write(store, f"/out/{name}", data)
        back_up(store, folder)
        for name in saved:
            files.remove(store, f"/out/{name}")
        for name, data in current.items():
            write(store, f"/out/{name}", data)

    return prepare


def output(store):
    return {path.removeprefix("/out/"): data for path, data in contents(store, "/out/").items()}


@pytest.mark.max_cases(slow=2)
@pytest.mark.parametrize(("old", "new"), RUNS.values(), ids=RUNS)
def test_runs_with_equal_markers_are_kept_or_replaced_whole(store, prepare, restore, old, new):
    prepare(old, new)
    failed(restore(), 2, "differ ('/out/")
    done(restore("--keep-existing"))
    assert output(store) == new | MARKER
    done(restore("--overwrite"))
    assert output(store) == old | MARKER


@pytest.mark.max_cases(slow=4)
@pytest.mark.parametrize(("old", "new"), RUNS.values(), ids=RUNS)
def test_interrupted_overwrite_continues(store, prepare, restore, monkeypatch, old, new):
    prepare(old, new)
    delete = store.delete

    def delete_only_markers(key, **options):
        if key.startswith("/out/") and not key.startswith("/out/_"):
            raise Unreachable("the connection is lost")
        return delete(key, **options)

    with monkeypatch.context() as patch:
        patch.setattr(store, "delete", delete_only_markers)
        assert restore("--overwrite").exit_code
    assert output(store) == new
    done(restore("--overwrite"))
    assert output(store) == old | MARKER


@pytest.mark.parametrize("part", ["part-00001", f"day=1/part-00000.u{1:016x}.csv"])
def test_resumed_overwrite_keeps_a_users_merged_file(store, prepare, restore, monkeypatch, part):
    prepare({"part-00000": b"old"}, {part: b"new", "merged.csv": b"mine"})

    def disconnect(*arguments, **options):
        raise Unreachable("the connection is lost")

    with monkeypatch.context() as patch:
        patch.setattr(Restore, "write", disconnect)
        for _ in range(2):
            assert restore("--overwrite").exit_code
            assert part not in output(store)
    assert "/out keeps 1 file" in done(restore("--overwrite")).stderr
    assert output(store) == {"part-00000": b"old", "merged.csv": b"mine"} | MARKER


def test_overwrite_keeps_a_merged_file_in_a_folder_over_quota(store, prepare, restore, monkeypatch):
    prepare({"part-00000": b"old"}, {"part-00001": b"new", "merged.csv": b"mine"})
    folders.change(store, "/out", lambda _: folders.Rule(quota_bytes=0))
    monkeypatch.setattr(type(store), "person", "admin")
    done(restore("--overwrite"))
    assert output(store) == {"part-00000": b"old", "merged.csv": b"mine"} | MARKER


def test_marker_of_an_abandoned_restore_does_not_protect_a_later_output(store, prepare, restore):
    prepare({"part-00000": b"old"}, {"merged.csv": b"new", "_RESTORE-KEEPS-MERGED": b""})
    done(restore("--overwrite"))
    assert output(store) == {"part-00000": b"old"} | MARKER


def test_dry_run_and_summary_report_deleted_parts(prepare, restore):
    prepare(*RUNS["more parts"])
    parts = "1 output file that the backup lacks ('/out/part-00001')"
    assert f"would delete {parts}" in done(restore("--overwrite", "--dry-run")).stdout
    assert "delete" not in done(restore("--keep-existing")).stdout
    assert f"deleted {parts}" in done(restore("--overwrite")).stdout


def test_overwrite_keeps_foreign_files_and_nested_outputs(store, prepare, restore):
    names = ["notes.txt", "book/part-1.txt", "top=3/part-00000", "top=3/_SUCCESS"]
    foreign = dict.fromkeys([*names, "part-00001.bak", "part-list.txt", "merged.csv"], b"mine")
    prepare({"part-00000": b"old"}, {"part-00001": b"new", "_SUCCESS": b"new", **foreign})
    assert "/out keeps 5 files" in done(restore("--overwrite")).stderr
    assert output(store) == {"part-00000": b"old"} | MARKER | foreign


@pytest.mark.parametrize("count", [1, 3])
def test_lost_or_appended_part_alone_is_no_conflict(store, prepare, restore, count):
    old, new = ({f"part-{number}": b"row" for number in range(parts)} for parts in (2, count))
    prepare(old, new)
    done(restore())
    assert output(store) == old | new | MARKER


def loads(*numbers):
    return {f"day=1/part-00000.u{number:016x}.csv": b"row" for number in numbers}


def test_lost_part_is_restored_beside_a_later_append(store, prepare, restore):
    prepare(loads(1, 2), loads(1, 3) | {"_SUCCESS": b"third"})
    done(restore("--prefix", "/out/day=1/"))
    assert output(store) == loads(1, 2, 3) | {"_SUCCESS": b"third"}
    done(restore("--overwrite"))
    assert output(store) == loads(1, 2) | MARKER


def test_load_that_may_have_replaced_a_partition_is_a_conflict(prepare, restore):
    prepare(loads(1, 2), loads(3))
    failed(restore("--prefix", "/out/day=1/"), 2, "2 differ")


def test_prefix_replaces_one_partition(store, prepare, restore):
    old = {"day=1/part-a": b"old", "day=2/part-a": b"old"}
    prepare(old, {"day=1/part-b": b"new", "day=2/part-b": b"new"})
    failed(restore("--prefix", "/out/day=2/"), 2, "1 differ")
    done(restore("--prefix", "/out/day=2/", "--overwrite"))
    assert output(store) == {"day=1/part-b": b"new", "day=2/part-a": b"old"} | MARKER


@pytest.mark.parametrize("name", ["day=1/part-b", "town=Rome/part-b", "part-b"])
def test_prefix_that_would_mix_two_runs_is_refused(store, prepare, restore, name):
    prepare({"day=1/part-a": b"old"}, {name: b"new"})
    failed(restore("--prefix", "/out/day=1/part-a", "--overwrite"), 2, "with --prefix /out/,")
    assert output(store) == {name: b"new"} | MARKER


def test_damaged_output_does_not_replace_a_run_with_an_equal_marker(
    store, folder, prepare, restore
):
    prepare({"part-a": b"old", "part-b": bytes(300_000)}, {"part-c": b"new"})
    folder.delete(folder.names("extents"))
    failed(restore("--overwrite", "--skip-damaged"), 1, "the backup is damaged")
    assert output(store) == {"part-c": b"new"} | MARKER


def test_keep_existing_does_not_bring_back_a_resolved_sibling(store, folder, restore):
    for value in b"unpaid", b"paid":
        store.put("order", value, context={})
    back_up(store, folder)
    store.put("order", b"paid", context=store.get("order").context)
    done(restore("--keep-existing"))
    assert store.get("order").values == (b"paid",)


@pytest.mark.parametrize("ttl_s", [None, 90_000])
def test_overwrite_restores_a_shortened_lifetime(store, folder, restore, ttl_s):
    def expires_at():
        return store.multi_get_versions(["user"])["user"].versions[0].expires_at

    store.put("user", b"ann", ttl_s=ttl_s)
    saved = expires_at()
    back_up(store, folder)
    store.put("user", b"ann", ttl_s=9000)
    assert "0 other keys written" in done(restore()).stdout
    done(restore("--overwrite"))
    assert expires_at() == pytest.approx(saved, abs=600, rel=0)


def test_application_key_named_like_a_job_status_removes_no_other_key(store, folder, restore):
    store.put("job:42:status", b"open")
    back_up(store, folder)
    store.multi_put({"job:42:status": b"closed", "job:42:code": b"mine"})
    done(restore("--overwrite"))
    assert contents(store) == {"job:42:status": (b"open",), "job:42:code": (b"mine",)}
