"""Zipping the modules sent with a job, which may be files, package folders, zips or wheels."""

import contextlib
import itertools
import shutil
import tempfile
import zipfile
from collections.abc import Iterable, Iterator
from importlib.machinery import EXTENSION_SUFFIXES, SOURCE_SUFFIXES
from pathlib import Path

import msgspec

from dynamo.system import lookup
from mapreduce.data.held_files import open_safely
from mapreduce.engine.plan.specs import JobSpec, SideFile
from mapreduce.engine.usercode.shipping.imports import modules_beside
from mapreduce.engine.usercode.shipping.sidefiles import importable, unpacked
from mapreduce.errors import JobError

DATA_BYTES = 16 << 20
"""The size above which a sibling package or a linked folder is sent without its data files."""
_ARCHIVES = (".zip", ".whl", ".egg")
_CODE = (*SOURCE_SUFFIXES, *EXTENSION_SUFFIXES)


def with_sibling_modules(
    explicit: Iterable[SideFile], source: bytes, path: Path
) -> tuple[SideFile, ...]:
    """Return a job's explicit modules, plus those next to its source file that it imports."""
    explicit = tuple(explicit)
    names = {_import_name(module.name) for module in explicit}
    others = (p for p in modules_beside(source, path) if _import_name(p.name) not in names)
    beside = (SideFile(name=p.name, path=str(p), code_only=_is_large(p)) for p in others)
    return (*explicit, *beside)


def _import_name(file: str) -> str:
    return file.partition(".")[0]


def _is_large(package: Path) -> bool:
    sizes = (file.stat().st_size for file in package.rglob("*") if lookup.is_file(file))
    return any(total > DATA_BYTES for total in itertools.accumulate(sizes))


def zipped(spec: JobSpec, folder: Path) -> JobSpec:
    """Zip the modules of a job into `folder`, and write its side files from memory there."""
    modules = tuple(_zipped(module, folder) for module in spec.modules)
    files = tuple(_written(side, folder) for side in spec.files)
    return msgspec.structs.replace(spec, modules=modules, files=files)


def _written(side: SideFile, folder: Path) -> SideFile:
    if side.content is None:
        return side
    (folder / side.name).write_bytes(side.content)
    return SideFile(name=side.name, path=str(folder / side.name))


@contextlib.contextmanager
def importable_here(modules: Iterable[SideFile]) -> Iterator[None]:
    """Make modules importable in this process, as they will be where the job runs."""
    with tempfile.TemporaryDirectory(prefix="mapreduce-modules-") as name:
        folder = Path(name)
        zips = [Path(_zipped(module, folder).path) for module in modules]
        with importable([unpacked(archive, folder / "unpacked") for archive in zips]):
            yield


def _zipped(module: SideFile, folder: Path) -> SideFile:
    path = Path(module.path)
    if path.suffix in _ARCHIVES and zipfile.is_zipfile(path):
        return module
    # `path` is the target of a symbolic link, but code imports the name of the link.
    name = module.name if _is_importable(module.name, path) else path.name
    if lookup.is_file(path) and not name.endswith(_CODE):
        raise JobError(
            f"{module.path!r} is not a module: give a .py file, the folder of a package, or a zip"
        )
    archive = folder / f"{name}.zip"
    with zipfile.ZipFile(archive, "w") as written:
        for file in [path] if lookup.is_file(path) else package_files(path, module.code_only):
            _add(written, file, name / file.relative_to(path))
    return SideFile(name=archive.name, path=str(archive))


def _add(archive: zipfile.ZipFile, file: Path, name: Path) -> None:
    # In container images and reproducible builds, files may have dates that a zip can't store.
    entry = zipfile.ZipInfo.from_file(file, name, strict_timestamps=False)
    entry.compress_type = zipfile.ZIP_DEFLATED
    with open_safely(file) as source, archive.open(entry, "w") as target:
        shutil.copyfileobj(source, target)


def _is_importable(name: str, target: Path) -> bool:
    return name.endswith(_CODE) if lookup.is_file(target) else name.isidentifier()


def package_files(folder: Path, code_only: bool, above: tuple[Path, ...] = ()) -> Iterator[Path]:
    """Yield the files that are sent with a package, including those in linked folders.

    `above` contains the real paths of the folders through which `folder` was reached.
    """
    above = (*above, folder.resolve())
    for path in sorted(folder.glob("*")):
        if path.name == "__pycache__" or (code_only and path.name.startswith(".")):  # as in .venv
            continue
        if not lookup.is_dir(path):
            if lookup.is_file(path) and (path.name.endswith(_CODE) or not code_only):
                yield path
        elif not lookup.is_symlink(path):
            yield from package_files(path, code_only, above)
        elif not any(parent.is_relative_to(path.resolve()) for parent in above):  # not a cycle
            # A link may lead to a huge data set, which must be neither sent nor searched for code.
            is_large = _is_large(path)
            if not is_large or lookup.exists(path / "__init__.py"):
                yield from package_files(path, code_only or is_large, above)
