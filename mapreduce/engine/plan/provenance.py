"""Who wrote a pickled file of a cluster.

A pickle can run any code in its reader, and every user can change every file. So the master stores
the digests (`mapreduce.data.digests`) of the pickled files of a run, at keys that only servers can
write. docs/operating/security.md has the rules for readers.
"""

import re
from collections.abc import Iterable, Iterator, Mapping

import msgspec

from dynamo import files, people
from dynamo.errors import UNDECODABLE, CorruptData, FileMissing, RequestError
from dynamo.store import Store
from mapreduce.data.locations import SUCCESS, links
from mapreduce.data.slices import Source
from mapreduce.engine.plan import store_keys
from mapreduce.engine.scheduling.events import JobState


def save_digests(store: Store, prefix: str, digests: Mapping[str, bytes]) -> None:
    """Store the digests of files, by name. `prefix` is from `store_keys`."""
    if digests:
        store.multi_put({prefix + name: value for name, value in digests.items()})


def read_digests(store: Store, prefix: str, names: Iterable[str] = ()) -> dict[str, bytes]:
    """The digests of those of the files `names` that have any; without names, of all files."""
    readings = store.multi_get([prefix + name for name in names] or list(store.list(prefix)))
    return {key.removeprefix(prefix): one.values[0] for key, one in readings.items() if one.values}


def has_other_writers(store: Store, person: str) -> bool:
    """True if someone else than `person` and the servers has, or has had, a key that can write."""
    return any(one.name != person and one.can_write for one in people.everyone(store))


def shared_store(store: Store, owner: str, path: str, source: Source) -> tuple[Store, str] | None:
    """The store of a job's input and the person who reads it, if others can write there. `store`
    and `owner` are the job's."""
    stores = _stores(store, owner, path, source)
    return next((one for one in stores if has_other_writers(*one)), None)


def _stores(store: Store, owner: str, path: str, source: Source) -> Iterator[tuple[Store, str]]:
    if source in ("store", "key"):
        yield store, owner
    elif source == "url":
        from mapreduce.data import remote  # slow to import

        # The job's own URL decides, because other people may have named the files.
        for url in links(path):
            if url.partition("://")[0] == "dynamo":
                fs, _ = remote.opened(url)
                yield fs.store, owner or fs.person  # only jobs on a cluster have an owner


class _Summary(msgspec.Struct):
    job: str


class _Record(msgspec.Struct):
    state: JobState
    output: str
    run: str = ""
    owner: str = ""


def own_run(store: Store, folder: str, person: str) -> str:
    """The run of a job of `person` whose output the folder claims to be; "" if there is none. Only
    the run's digests can confirm the claim. `folder` is a path in `store`, or its URL."""
    folder = _in_store(folder)
    try:
        success = b"".join(files.read(store, f"{folder}/{SUCCESS}"))
        stored = store.get(store_keys.status(msgspec.json.decode(success, type=_Summary).job))
        record = msgspec.json.decode(stored.value or b"", type=_Record)
    except (FileMissing, CorruptData, RequestError, *UNDECODABLE):
        return ""
    if record.owner != person or _in_store(record.output) != folder:
        return ""
    # The stored record says "running" for a moment after the commit.
    return record.run if record.state is not JobState.FAILED else ""


def _in_store(folder: str) -> str:
    return re.sub("^dynamo://[^/]*", "", folder).rstrip("/")
