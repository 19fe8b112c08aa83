"""Lets readers verify who wrote a pickled file on a cluster.

Loading a pickle can run arbitrary code, and any user can replace a shared file. So the master
stores the digests (`mapreduce.data.digests`) of a run's pickled files under keys that only
servers can write. docs/operating/security.md has the rules for readers.
"""

import re
from collections.abc import Iterable, Iterator, Mapping

import msgspec

from dynamo import users
from dynamo.errors import UNDECODABLE, CorruptData, FileMissing, RequestError
from dynamo.store import Store
from mapreduce.data.locations import SUCCESS, links
from mapreduce.data.slices import Source
from mapreduce.engine.plan import store_keys
from mapreduce.engine.scheduling.events import JobState


def save_digests(store: Store, prefix: str, digests: Mapping[str, bytes]) -> None:
    """Store each file's digests under the key `prefix` + file name."""
    if digests:
        store.multi_put({prefix + name: value for name, value in digests.items()})


def read_digests(store: Store, prefix: str, names: Iterable[str] = ()) -> dict[str, bytes]:
    """Return the stored digests by file name, for `names` or by default for all files."""
    readings = store.multi_get([prefix + name for name in names] or list(store.list(prefix)))
    return {key.removeprefix(prefix): r.values[0] for key, r in readings.items() if r.values}


def has_other_writers(store: Store, person: str) -> bool:
    """Return whether any user other than `person` has, or once had, write access."""
    return any(user.name != person and user.can_write for user in users.everyone(store))


def shared_store(store: Store, owner: str, path: str, source: Source) -> tuple[Store, str] | None:
    """Return the store that holds an input and the reading user, if others can write there.

    Otherwise return None. `store` and `owner` are the job's own store and owner.
    """
    stores = _stores(store, owner, path, source)
    return next((pair for pair in stores if has_other_writers(*pair)), None)


def _stores(store: Store, owner: str, path: str, source: Source) -> Iterator[tuple[Store, str]]:
    if source in ("store", "key"):
        yield store, owner
    elif source == "url":
        from mapreduce.data import remote  # slow to import

        # Use the URL that the job specifies, because other users may have chosen the file names.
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
    """Return the id of the run that a folder's `_SUCCESS` claims to come from.

    Returns "" unless the job belongs to `person`, has this output folder and has not failed.
    Only the run's digests can confirm the claim. `folder` is a path in `store`, or its URL.
    """
    folder = _in_store(folder)
    from dynamo import files  # only a cluster needs it

    try:
        success = b"".join(files.read(store, f"{folder}/{SUCCESS}"))
        stored = store.get(store_keys.status(msgspec.json.decode(success, type=_Summary).job))
        record = msgspec.json.decode(stored.value or b"", type=_Record)
    except (FileMissing, CorruptData, RequestError, *UNDECODABLE):
        return ""
    if record.owner != person or _in_store(record.output) != folder:
        return ""
    # Accept "running" too, because the stored record is updated only after the commit.
    return record.run if record.state is not JobState.FAILED else ""


def _in_store(folder: str) -> str:
    return re.sub("^dynamo://[^/]*", "", folder).rstrip("/")
