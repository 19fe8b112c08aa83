"""Input from files in the store, whose extents have the nodes that store them."""

from collections.abc import Iterable, Iterator, Sequence

from dynamo import files
from dynamo.errors import DynamoError, FileMissing
from dynamo.store import Reading, Store
from mapreduce.data.inputs.naming import select, split_glob
from mapreduce.data.inputs.sources import Extent, InputFile, changed, check_version
from mapreduce.data.locations import is_open_file
from mapreduce.data.parallel import in_parallel
from mapreduce.data.slices import Slice
from mapreduce.errors import JobError


class StoreSource:
    """Files in the store. An input is a file, a folder or a glob."""

    def __init__(self, store: Store) -> None:
        self._store = store
        self._manifests: dict[str, files.Manifest] = {}

    def find(self, path: str, split_bytes: int) -> Iterable[InputFile]:
        if is_open_file(path):
            raise JobError(
                f"{path!r} exists in one process only, and a cluster reads files from the store: "
                "put it there first, as in `dynamo put - /input.txt`"
            )
        if path != "/":
            files.check_path(path.rstrip("/"))
        exact, names = _found(self._store, path)
        manifests = {name: files.manifests_in(name, reading)[0] for name, reading in exact.items()}
        if names:
            manifests |= files.stat_many(self._store, names)
        return (self._input_file(name, manifest) for name, manifest in manifests.items())

    def prepare(self, slices: Sequence[Slice]) -> None:
        try:
            self._manifests |= files.stat_many(self._store, {part.path for part in slices})
        except FileMissing as error:
            gone = next(part for part in slices if part.path == error.path)
            raise changed(gone) from error
        for part in slices:
            check_version(part, _version(self._manifests[part.path]))

    def read(self, part: Slice, start: int, stop: int) -> Iterator[bytes]:
        try:
            yield from files.read_range(self._store, self._manifests[part.path], start, stop)
        except DynamoError:
            self.prepare([part])  # chunks never change, but those of a replaced file are deleted
            raise

    def _input_file(self, path: str, manifest: files.Manifest) -> InputFile:
        return InputFile(path, _version(manifest), tuple(self._extents(manifest)))

    def _extents(self, manifest: files.Manifest) -> Iterator[Extent]:
        starts_record = True
        for extent in manifest.extents:
            nodes = self._store.locate(extent.chunk_key(0))
            stop = extent.offset + extent.size_bytes
            yield Extent(extent.offset, stop, starts_record, nodes)
            starts_record = extent.ends_record


def _version(manifest: files.Manifest) -> str:
    """A string that changes when the file is replaced: each upload has its own routes."""
    return manifest.extents[0].route if manifest.extents else ""


def paths_of(store: Store, path: str) -> list[str]:
    """The files in the store that an input names. Raises `InputMissing` if there are none.

    >>> import io
    >>> from dynamo.store import MemoryStore
    >>> store = MemoryStore()
    >>> for name in "/logs/may/1.txt", "/logs/may/2.gz", "/logs/june/1.txt":
    ...     _ = files.write(store, name, io.BytesIO(b"line\\n"))
    >>> paths_of(store, "/logs/*/1.txt")
    ['/logs/june/1.txt', '/logs/may/1.txt']
    """
    exact, names = _found(store, path)
    return [*exact, *names]


def _found(store: Store, path: str) -> tuple[dict[str, Reading], list[str]]:
    """The file at `path`, if any, and the others that an input names. Raises `InputMissing`."""

    def exists(name: str) -> bool:
        return bool(store.get(name).values) or any(store.list(name + "/"))

    folder, pattern = split_glob(path.rstrip("/"), exists)
    exact: dict[str, Reading] = {}
    names: list[str] = []

    def look() -> None:
        if folder and not pattern and (reading := store.get(folder)).values:
            exact[folder] = reading

    in_parallel(look, lambda: names.extend(store.list(folder + "/")))
    names = [name.removeprefix(folder + "/") for name in names]
    if exact and not names:
        return exact, []
    remedy = "`dynamo ls /` lists the files in the store"
    return exact, [f"{folder}/{name}" for name in select(path, names, pattern, remedy)]
