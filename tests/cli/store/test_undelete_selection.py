"""`dynamo undelete` restores one consistent state of a folder."""

import time

import pytest
from msgspec import msgpack, structs

from dynamo.files.catalog import calls, naming, trash
from dynamo.files.smallfiles import write_many
from mapreduce.data.outputs import file_list, open_output
from mapreduce.data.outputs.parts import tag_for, tagged
from mapreduce.data.outputs.store import StoreOutput
from mapreduce.data.outputs.updates import TableUpdate
from tests.cli.conftest import done, failed
from tests.dynamo.file_system.file_systems import contents, in_memory


def run_job(store, run, parts):
    output = StoreOutput(store, "/out", run)
    made = [output.write(f"part-{n:05d}", "", [(run.encode(), 1)]) for n in range(parts)]
    output.replace(run, made, {"job": "wc"})
    return contents(store)


@pytest.fixture(params=[(4, 2), (2, 4)], ids=["fewer parts", "more parts"])
def runs(request, store):
    return [run_job(store, run, parts) for run, parts in zip(("old", "new"), request.param)]


@pytest.mark.slow
@pytest.mark.parametrize("version", [1, 2])
def test_undelete_restores_the_output_of_exactly_one_run(dynamo, store, runs, version):
    done(dynamo("delete", "-r", "/out"))
    done(dynamo("undelete", "/out", "--version", str(version)))
    assert contents(store) == runs[-version]
    done(dynamo("undelete", "/out"))
    assert contents(store) == runs[-version]


def test_undelete_restores_a_table_with_the_parts_of_all_its_updates(dynamo, store):
    run_job(store, "first", 2)
    for run in ("second", "third"):
        output = open_output("store", "/out", store, run, update=run)
        part = output.write(tagged("part-00000", tag_for(run)), "", [(run.encode(), 1)])
        TableUpdate(output).commit([part], {"job": "wc"}, dict)
    table = contents(store)
    done(dynamo("delete", "-r", "/out"))
    done(dynamo("undelete", "/out"))
    assert contents(store) == table
    assert len(table) == 5


def load(store, run, *days):
    output = open_output("store", "/out", store, run, update=run)
    names = (tagged(f"day={day}/part-00000", tag_for(run)) for day in days)
    parts = [output.write(name, "", [(run.encode(), 1)]) for name in names]
    TableUpdate(output, replaces_partitions=True).commit(parts, {"job": "daily"}, dict)
    return rows(store)


def rows(store):
    return {path: data for path, data in contents(store).items() if path.startswith("/out/day=")}


@pytest.mark.slow
@pytest.mark.parametrize("path", ["/out", "/out/day=1"])
def test_undelete_never_mixes_two_versions_of_a_table_partition(dynamo, store, path):
    for expected in [load(store, "old", 1, 2), load(store, "new", 1)] * 2:
        before = rows(store)
        assert "--replace" in done(dynamo("undelete", path)).stderr
        assert rows(store) == before
        done(dynamo("undelete", path, "--replace"))
        assert rows(store) == expected


def test_undelete_of_an_overwritten_table_removes_the_newer_table(dynamo, store):
    load(store, "old", 1, 2)
    table = contents(store)
    output = StoreOutput(store, "/out", "new")
    output.replace("new", [output.write("shop=1/part-00000", "", [(b"x", 1)])], {"job": "daily"})
    done(dynamo("undelete", "/out", "--replace"))
    assert contents(store) == table


def test_table_is_rolled_back_from_a_copy_as_the_manual_describes(dynamo, store):
    kept = load(store, "old", 1, 2)
    done(dynamo("cp", "-r", "/out", "/versions/may"))
    load(store, "new", 1)
    done(dynamo("delete", "-r", "/out"))
    done(dynamo("cp", "-r", "/versions/may", "/out"))
    assert rows(store) == kept


def test_undelete_skips_a_file_deleted_before_its_folder_was_deleted(dynamo, store):
    write_many(store, dict.fromkeys(["/d/a/lock", "/d/a/all", "/d/b/all"], b"1"))
    for words in ["/d/a/lock"], ["-r", "/d/b"], ["-r", "/d/a"]:
        done(dynamo("delete", *words))
    assert "skipped 1 file" in done(dynamo("undelete", "/d")).stderr
    assert sorted(contents(store)) == ["/d/a/all", "/d/b/all"]


def test_undelete_points_out_files_that_were_deleted_much_earlier(dynamo, store):
    write_many(store, dict.fromkeys(["/d/early", "/d/late"], b"1"))
    done(dynamo("delete", "/d/early"))
    naming.remove(store, store.multi_get(["/d/late"]), deleted_at=time.time() + 60)
    assert done(dynamo("undelete", "/d")).stderr.endswith("on purpose: /d/early\n")


def test_undelete_with_replace_swaps_whole_outputs(dynamo, store, runs):
    for expected in runs * 2:
        said = done(dynamo("undelete", "/out", "--replace")).stderr
        assert "replaced 3 files in the folder" in said
        assert contents(store) == expected


def test_undelete_of_one_part_restores_no_parts_of_older_runs(dynamo, store, runs):
    done(dynamo("delete", "/out/part-00001"))
    done(dynamo("undelete", "/"))
    assert contents(store) == runs[-1]


def test_undelete_restores_only_files_that_existed_at_the_same_time(dynamo, store):
    write_many(store, {"/d/earlier": b"0"})
    done(dynamo("delete", "-r", "/d"))
    write_many(store, last := {"/d/a": b"1", "/d/b": b"2"})
    for path in last:
        done(dynamo("delete", path))
    assert "skipped 1 file" in done(dynamo("undelete", "/d")).stderr
    assert contents(store) == last


def test_undelete_does_not_mix_the_named_files_of_two_runs(dynamo, store):
    write_many(store, {"/out/.mine": b"mine"})
    states = []
    for run in "old", "new":
        output, names = StoreOutput(store, "/out", run), ["same.png", f"may/{run}.png"]
        output.file_list = file_list.encoded(names)
        output.replace(run, [output.write(one, "", [(run.encode(), 1)]) for one in names], {})
        states.append(contents(store))
    dynamo("undelete", "/out")
    assert contents(store) == states[1]
    done(dynamo("undelete", "/out", "--replace"))
    assert contents(store) == states[0]


OLD = {"/site/old.html": b"old", "/site/img/old.png": b"old"}
NEW = {"/site/new.html": b"new", "/site/img/new.png": b"new"}
DELETES = {
    "command": lambda dynamo, store: done(dynamo("delete", "-r", "/site")),
    "file system": lambda dynamo, store: in_memory(store).rm("/site", recursive=True),
    "pattern": lambda dynamo, store: in_memory(store).rm("/sit?", recursive=True),
    "one by one": lambda dynamo, store: [done(dynamo("delete", path)) for path in NEW],
}


@pytest.fixture
def site(store):
    """Write a folder, and its next version in /next."""
    write_many(store, OLD | {path.replace("site", "next"): data for path, data in NEW.items()})


def interrupt_delete(dynamo, monkeypatch):
    """Let `delete -r /site` record all files, but remove only one of them."""
    delete_read = calls.delete_read

    def delete_one(store, readings):
        delete_read(store, {"/site/old.html": readings["/site/old.html"]})
        raise KeyboardInterrupt

    with monkeypatch.context() as patch:
        patch.setattr(calls, "delete_read", delete_one)
        assert dynamo("delete", "-r", "/site").exit_code == 1


@pytest.mark.slow
@pytest.mark.parametrize("version", [[], ["--version", "2"]])
@pytest.mark.parametrize("second", DELETES)
@pytest.mark.parametrize("first", list(DELETES)[:3])
def test_undelete_separates_a_folder_from_the_one_moved_to_its_place(
    dynamo, store, site, first, second, version
):
    DELETES[first](dynamo, store)
    done(dynamo("mv", "/next", "/site"))
    DELETES[second](dynamo, store)
    done(dynamo("undelete", "/site", *version))
    assert contents(store) == (OLD if version else NEW)


def test_undelete_takes_a_file_moved_in_between_single_deletes_for_an_old_one(dynamo, store):
    """The store guide describes this limit: a move leaves no record of its time."""
    write_many(store, {"/site/old": b"old", "/next/new": b"new"})
    for command in "delete /site/old", "mv /next /site", "delete /site/new", "undelete /site":
        done(dynamo(*command.split()))
    assert contents(store) == {"/site/old": b"old", "/site/new": b"new"}


def test_undelete_restores_all_files_of_an_interrupted_and_repeated_delete(
    dynamo, store, site, monkeypatch
):
    before = contents(store)
    interrupt_delete(dynamo, monkeypatch)
    done(dynamo("delete", "-r", "/site"))
    done(dynamo("undelete", "/site"))
    assert contents(store) == before


def test_undelete_asks_which_version_if_files_arrived_after_an_interrupted_delete(
    dynamo, store, site, monkeypatch
):
    interrupt_delete(dynamo, monkeypatch)
    done(dynamo("mv", "/next/", "/site"))
    last = contents(store)
    done(dynamo("delete", "-r", "/site"))
    failed(dynamo("undelete", "/site"), 2, "`dynamo undelete /site --version 1`")
    assert contents(store) == {}
    done(dynamo("undelete", "/site", "--version", "1"))
    assert contents(store) == last
    done(dynamo("undelete", "/site", "--version", "1"))
    assert contents(store) == OLD | NEW


def test_undelete_asks_which_version_if_the_records_have_no_checksum(dynamo, store, site):
    done(dynamo("delete", "-r", "/site"))
    for key, record in list(trash.records_under(store)):
        store.put(key, msgpack.encode(structs.astuple(record)[:5]))
    done(dynamo("mv", "/next", "/site"))
    done(dynamo("delete", "-r", "/site"))
    failed(dynamo("undelete", "/site"), 2, "--version 1")
    done(dynamo("undelete", "/site", "--version", "2"))
    assert contents(store) == OLD
