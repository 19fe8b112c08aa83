"""Create, update and read a small partitioned table."""

from dynamo.store import MemoryStore
from mapreduce.data.outputs import open_output
from mapreduce.data.outputs.parts import is_main, tag_for, tagged
from mapreduce.data.outputs.updates import TableUpdate

OLD = [("day=1", b"one"), ("day=2", b"two")]
LATER = [("day=4", b"four")]


def folder_for(place, run=""):
    if place.kind == "store":
        return open_output("store", "/out", place.store, run, update=run)
    return open_output("local", place.path, MemoryStore(), update=run)


def written(folder, rows):
    names = (f"{day}/part-00000" for day, _ in rows)
    names = (tagged(name, tag_for(folder.update)) if folder.update else name for name in names)
    return [folder.write(name, "a", [(data, 1)]) for name, (_, data) in zip(names, rows)]


def commit(folder, parts, replaces=True):
    TableUpdate(folder, replaces_partitions=replaces).commit(parts, {"job": "daily"}, dict)
    folder.abandon()


def update(place, run, rows):
    commit(folder := folder_for(place, run), written(folder, rows))


def with_old_rows(place):
    folder = folder_for(place)
    folder.commit(written(folder, OLD), {"job": "first"})
    return place


def rows_in(place):
    """Assert that the table is complete, and return its rows."""
    folder = folder_for(place)
    assert folder.exists("_SUCCESS")
    names = filter(is_main, folder.names())
    return sorted((name.partition("/")[0], b"".join(folder.read(name))) for name in names)
