"""Sends files and modules with a job: checks them, and fetches them where tasks run.

User code gets the path of a side file by its name: `self.context.file("stopwords.txt")`. Modules
are zips (`mapreduce.engine.usercode.shipping.modules`). A process that runs tasks unpacks them to
folders in `sys.path` before it loads the job's code.
"""

import contextlib
import hashlib
import itertools
import os
import shutil
import sys
import zipfile
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path
from types import ModuleType
from typing import TYPE_CHECKING, Any

from dynamo.store import Store
from dynamo.system import atomic, lookup
from mapreduce.data.inputs import Files
from mapreduce.data.locations import with_home
from mapreduce.engine.plan.specs import JobSpec, SideFile
from mapreduce.engine.usercode.shipping.ownership import location_of
from mapreduce.engine.usercode.shipping.shadowing import shadowed_by
from mapreduce.errors import InputMissing, JobError

if TYPE_CHECKING:
    from mapreduce.engine.usercode.shipping.partial_copies import PartialCopy


# Where the job is submitted ----------------------------------------------------------------------


def from_paths(paths: Iterable[str | Path]) -> tuple[SideFile, ...]:
    """Return a `SideFile` for each local file or module in `paths`.

    Raises:
        InputMissing: A path does not exist.
        JobError: Two files have the same name.
    """
    sides = []
    for path in (Path(with_home(os.fspath(named))) for named in paths):
        if not lookup.exists(path):
            raise InputMissing(str(path), "it should be sent with the job as a side file or module")
        executable = os.access(path, os.X_OK)
        sides.append(SideFile(name=path.name, path=str(path.resolve()), executable=executable))
    return joined(sides)


def joined(*lists: Iterable[SideFile]) -> tuple[SideFile, ...]:
    """Join several lists, without duplicates. Raises `JobError` if two files have the same name."""
    by_name: dict[str, SideFile] = {}
    for side in itertools.chain(*lists):
        if by_name.setdefault(side.name, side) != side:
            raise JobError(
                f"the job has two side files or modules named {side.name!r}: "
                f"{by_name[side.name].path!r} and {side.path!r}; rename one"
            )
    return tuple(by_name.values())


def check_files(spec: JobSpec) -> None:
    """Raise `JobError` if a side file is a folder. Only modules may be folders."""
    for side in spec.files:
        if side.content is None and not lookup.is_file(Path(side.path)):
            raise JobError(f"the side file {side.path!r} is a folder; name the files in it")


# Where tasks run ---------------------------------------------------------------------------------


class SideFiles:
    """The side files of one job in a task's process. A file is fetched when it is first used."""

    def __init__(self, spec: JobSpec, run: str, kind: Files, store: Store, scratch: Path) -> None:
        self._spec = spec
        self._kind = kind
        self._store = store
        self._folder = scratch / f"files-{run}"
        self._copies: dict[str, PartialCopy] = {}
        self.tables: dict[object, Any] = {}
        """The broadcast outputs that `mapreduce.engine.tasks.broadcast` has loaded, by step."""

    def find(self, name: str) -> Path:
        """Return a side file's local path. Raise `JobError` if the job has no such file."""
        return self._fetched(self._named(name))

    def __contains__(self, name: str) -> bool:
        return any(side.name == name for side in self._spec.files)

    def find_range(self, name: str, start: int, stop: int) -> Path:
        """Return the path of a local file that contains at least this range of a side file.

        The caller must verify the range, because the spec has only the whole file's digest.
        """
        side = self._named(name)
        if self._kind == "local" or lookup.exists(self._folder / name):
            return self._fetched(side)
        if name not in self._copies:
            from mapreduce.engine.usercode.shipping.partial_copies import PartialCopy

            self._folder.mkdir(parents=True, exist_ok=True)
            self._copies[name] = PartialCopy(self._store, side.path, self._folder)
        self._copies[name].fetch(start, stop)
        return self._copies[name].path

    def replaced_error(self, name: str) -> JobError:
        """Return the error for a side file whose content does not match its digest."""
        return _replaced(self._named(name))

    def _named(self, name: str) -> SideFile:
        for side in self._spec.files:
            if side.name == name:
                return side
        names = ", ".join(side.name for side in self._spec.files) or "none"
        raise JobError(f"the job has no side file {name!r}; its side files: {names}")

    def modules(self) -> list[str]:
        """Fetch and unpack the job's modules, and return the folders to add to `sys.path`."""
        folder = self._folder / ".modules"
        return [unpacked(self._fetched(module), folder) for module in self._spec.modules]

    def forget(self) -> None:
        """Delete the fetched files."""
        self._copies.clear()
        shutil.rmtree(self._folder, ignore_errors=True)

    def _fetched(self, side: SideFile) -> Path:
        if self._kind == "local":
            return Path(side.path)
        path = self._folder / side.name
        if not lookup.exists(path):
            self._folder.mkdir(parents=True, exist_ok=True)
            with atomic.replacing(path) as partial, partial.open("w+b") as file:
                file.writelines(self._content(side))
                file.seek(0)
                if side.digest not in ("", hashlib.file_digest(file, "sha256").hexdigest()):
                    raise _replaced(side)
                if side.executable:
                    partial.chmod(0o755)
        return path

    def _content(self, side: SideFile) -> Iterator[bytes]:
        """Yield a side file's content, without fetching the ranges again that were read before."""
        from dynamo import files  # only a cluster needs it

        copy = self._copies.pop(side.name, None)
        if copy is None:
            yield from files.read(self._store, side.path)
            return
        copy.fetch(0, copy.size_bytes)
        with copy.path.open("rb") as file:
            copy.path.unlink()
            while block := file.read(files.CHUNK_BYTES):
                yield block


def _replaced(side: SideFile) -> JobError:
    return JobError(
        f"the file {side.path!r} in the store is not the one that was sent with the job: create "
        "the job again"
    )


def unpacked(archive: Path, folder: Path) -> str:
    """Unpack an archive of modules, and return the new folder.

    C extensions can't be imported from a zip, and other modules find data files by `__file__`.
    """
    target = folder / archive.name
    with zipfile.ZipFile(archive) as zipped:
        zipped.extractall(target)
    return str(target)


@contextlib.contextmanager
def importable(paths: Sequence[str]) -> Iterator[None]:
    """Put folders of modules at the start of `sys.path`, before all installed modules.

    At the end of the `with` block they are removed, and so are the modules imported from them, as
    the next job may have another module of the same name.
    """
    if not paths:  # Skip the scan of `sys.modules`, which takes longer than some small jobs.
        yield
        return
    shadowed = shadowed_by(paths)
    loaded = list(sys.modules.items())
    replaced = {name: module for name, module in loaded if name.partition(".")[0] in shadowed}
    for name in replaced:
        del sys.modules[name]
    sys.path[:0] = paths
    try:
        yield
    finally:
        # Find all before deleting any: the path of a package may depend on its parent package.
        imported = [name for name, mod in list(sys.modules.items()) if _comes_from(mod, paths)]
        for name in imported:
            del sys.modules[name]
        sys.modules.update(replaced)
        for path in paths:
            sys.path.remove(path)


def _comes_from(module: ModuleType, paths: Sequence[str]) -> bool:
    location = location_of(module) or ""
    return any(location.startswith(path + os.sep) for path in paths)
