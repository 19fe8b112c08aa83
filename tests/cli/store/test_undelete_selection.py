"""`dynamo undelete` of a folder restores one state of it."""

import time

import pytest

from dynamo.files.catalog import naming
from dynamo.files.smallfiles import write_many
from mapreduce.data.outputs import file_list, open_output
from mapreduce.data.outputs.parts import tag_for, tagged
from mapreduce.data.outputs.store import StoreOutput
from mapreduce.data.outputs.updates import TableUpdate
from tests.cli.conftest import done
from tests.dynamo.file_system.file_systems import contents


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
def test_a_deleted_output_is_that_of_one_run(dynamo, store, runs, version):
    done(dynamo("delete", "-r", "/out"))
    done(dynamo("undelete", "/out", "--version", str(version)))
    assert contents(store) == runs[-version]
    done(dynamo("undelete", "/out"))
    assert contents(store) == runs[-version]


def test_a_deleted_table_returns_with_the_parts_of_all_its_updates(dynamo, store):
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
def test_a_partition_never_has_two_loads(dynamo, store, path):
    for expected in [load(store, "old", 1, 2), load(store, "new", 1)] * 2:
        before = rows(store)
        assert "--replace" in done(dynamo("undelete", path)).stderr
        assert rows(store) == before
        done(dynamo("undelete", path, "--replace"))
        assert rows(store) == expected


def test_a_table_that_was_replaced_as_a_whole_returns_alone(dynamo, store):
    load(store, "old", 1, 2)
    table = contents(store)
    output = StoreOutput(store, "/out", "new")
    output.replace("new", [output.write("shop=1/part-00000", "", [(b"x", 1)])], {"job": "daily"})
    done(dynamo("undelete", "/out", "--replace"))
    assert contents(store) == table


def test_the_manual_s_way_back_to_a_copy(dynamo, store):
    kept = load(store, "old", 1, 2)
    done(dynamo("cp", "-r", "/out", "/versions/may"))
    load(store, "new", 1)
    done(dynamo("delete", "-r", "/out"))
    done(dynamo("cp", "-r", "/versions/may", "/out"))
    assert rows(store) == kept


def test_a_recursive_delete_ends_a_state_of_its_own_folder(dynamo, store):
    write_many(store, dict.fromkeys(["/d/a/lock", "/d/a/all", "/d/b/all"], b"1"))
    for words in ["/d/a/lock"], ["-r", "/d/b"], ["-r", "/d/a"]:
        done(dynamo("delete", *words))
    assert "left 1 file" in done(dynamo("undelete", "/d")).stderr
    assert sorted(contents(store)) == ["/d/a/all", "/d/b/all"]


def test_files_that_were_deleted_clearly_earlier_are_named(dynamo, store):
    write_many(store, dict.fromkeys(["/d/early", "/d/late"], b"1"))
    done(dynamo("delete", "/d/early"))
    naming.remove(store, store.multi_get(["/d/late"]), deleted_at=time.time() + 60)
    assert done(dynamo("undelete", "/d")).stderr.endswith("on purpose: /d/early\n")


def test_replace_exchanges_whole_outputs(dynamo, store, runs):
    for expected in runs * 2:
        said = done(dynamo("undelete", "/out", "--replace")).stderr
        assert "replaced 3 files of the present state" in said
        assert contents(store) == expected


def test_a_deleted_part_returns_alone(dynamo, store, runs):
    done(dynamo("delete", "/out/part-00001"))
    done(dynamo("undelete", "/"))
    assert contents(store) == runs[-1]


def test_only_files_that_were_there_together_return(dynamo, store):
    write_many(store, {"/d/earlier": b"0"})
    done(dynamo("delete", "-r", "/d"))
    write_many(store, last := {"/d/a": b"1", "/d/b": b"2"})
    for path in last:
        done(dynamo("delete", path))
    assert "left 1 file" in done(dynamo("undelete", "/d")).stderr
    assert contents(store) == last


def test_named_files_of_two_runs_are_not_mixed(dynamo, store):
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
