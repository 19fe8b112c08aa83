"""Keeps the sources that the program has imported, because the files may be edited while it runs.

Python does not keep the source of a module. So the first job compares a module's code with its
file, and remembers that file for later jobs. Tasks beside the program import the remembered source.
"""

import ast
import contextlib
import dis
import os
import sys
from collections.abc import Collection, Hashable, Iterable, Iterator
from importlib.machinery import ModuleSpec, SourceFileLoader, SourcelessFileLoader
from pathlib import Path
from types import CodeType, FunctionType, ModuleType
from typing import NamedTuple

from mapreduce.engine.plan.specs import SideFile
from mapreduce.engine.usercode.own_modules.repeated_imports import Source
from mapreduce.engine.usercode.shipping.imports import codes_in
from mapreduce.engine.usercode.shipping.ownership import is_own
from mapreduce.engine.usercode.shipping.source_check import parsed
from mapreduce.engine.usercode.walk import attributes_of, function_in
from mapreduce.errors import JobError


class _Seen(NamedTuple):
    """A snapshot of a module, taken by the first job that used it after its import."""

    spec: ModuleSpec
    """The module's spec. A reload replaces it, which is how reloads are detected."""
    functions: dict[FunctionType, CodeType]
    source: bytes


_seen: dict[str, _Seen] = {}
_UNUSABLE = OSError, SyntaxError, ValueError
"""The errors of an unreadable or invalid file, which tasks will report."""


def imported_sources(used: Collection[str], sent: Iterable[SideFile]) -> dict[str, Source | None]:
    """Return the user's modules that the program has imported, with their sources if known.

    A module is left out if the job has `sent` another file with its name.

    Raises:
        JobError: One of the `used` modules was edited before the first job could save its source.
    """
    loaded = (name for name, module in sys.modules.copy().items() if type(module) is ModuleType)
    sources: dict[str, Source | None] = dict.fromkeys(filter(is_own, loaded))
    paths = {file.name.partition(".")[0]: Path(file.path).resolve() for file in sent}
    for module, spec, file in _source_modules(list(sources)):
        path = paths.get(spec.name.partition(".")[0])
        if path and not file.resolve().is_relative_to(path):
            sources.pop(spec.name, None)
            continue
        try:
            text = _imported_source(module, spec, file)
        except _UNUSABLE:
            continue
        if text is not None:
            sources[spec.name] = Source(str(file), text)
        elif spec.name in used:
            raise _edited(spec.name)
    return sources


def check(names: Iterable[str]) -> None:
    """Raise `JobError` if a module that is sent to a cluster was edited since it was imported."""
    for module, spec, file in _source_modules(names):
        is_edited = False
        with contextlib.suppress(*_UNUSABLE):
            source = _imported_source(module, spec, file)
            is_edited = source is None or not _mean_the_same(source, file.read_bytes())
        if is_edited:
            raise _edited(spec.name)


def _edited(name: str) -> JobError:
    return JobError(
        f"the module {name} was edited after this program imported it, so tasks would run other "
        "code than the program has. To run the new code, restart the program or call "
        f"importlib.reload(sys.modules[{name!r}]) and repeat any `from {name} import ...`; to run "
        "the loaded code, give modules_by_value=True, and don't list the module in modules="
    )


def _source_modules(names: Iterable[str]) -> Iterator[tuple[ModuleType, ModuleSpec, Path]]:
    """Yield each named module that was imported from a source file, with its spec and that file."""
    for module in filter(None, map(sys.modules.get, names)):
        spec = attributes_of(module).get("__spec__")
        if spec is not None and isinstance(spec.loader, SourceFileLoader):
            yield module, spec, Path(spec.loader.path)


def _imported_source(module: ModuleType, spec: ModuleSpec, file: Path) -> bytes | None:
    """Return the source of a module, or None if the file was edited before it was first read."""
    seen = _seen.get(spec.name)
    if seen is None or seen.spec is not spec:
        # A task that starts a job of its own has imported its program's source.
        source = getattr(spec.loader, "imported_source", None) or file.read_bytes()
        seen = _snapshot(module, spec, source)
        # Code from another loader can't be compared, because import hooks may rewrite it.
        is_plain = type(spec.loader) is SourceFileLoader
        if is_plain and _is_newer_than_program(file) and _has_other_code(seen, file):
            return None
    elif any(function.__code__ is not code for function, code in seen.functions.items()):
        seen = _snapshot(module, spec, file.read_bytes())  # IPython's autoreload has replaced it
    _seen[spec.name] = seen
    return seen.source


def _mean_the_same(source: bytes, other: bytes) -> bool:
    """Return whether two sources differ at most in their comments and layout."""
    return source == other or ast.dump(parsed(source)) == ast.dump(parsed(other))


def _snapshot(module: ModuleType, spec: ModuleSpec, source: bytes) -> _Seen:
    functions = {function: function.__code__ for function in _functions_of(module)}
    return _Seen(spec, functions, source)


def _functions_of(owner: object, prefix: str = "") -> Iterator[FunctionType]:
    """Yield the functions and methods of a module or class that have their original names."""
    for name, value in attributes_of(owner).items():
        if issubclass(type(value), type) and value.__qualname__ == f"{prefix}{name}":
            yield from _functions_of(value, f"{prefix}{name}.")
        inner = attributes_of(outer := function_in(value)).get("__wrapped__", outer)
        if type(inner) is FunctionType and inner.__code__.co_qualname == f"{prefix}{name}":
            yield inner


def _has_other_code(seen: _Seen, file: Path) -> bool:
    """Return whether the loaded module differs from `seen.source`, as far as that can be known.

    Only the cached bytecode shows the module's top-level code, such as defaults and decorators.
    The cache is trusted if it matches the loaded functions.
    """
    current = compile(seen.source, file, "exec", dont_inherit=True)
    if not _defines_functions(current, seen, file):
        return True
    cached = _cached_code(seen.spec)
    if cached is None or not _defines_functions(cached, seen, file):
        return False
    return _meaning(cached) != _meaning(current)


def _defines_functions(module_code: CodeType, seen: _Seen, file: Path) -> bool:
    """Return whether the loaded functions match their definitions in a module's code.

    Functions that it does not define are ignored, because a reload leaves them behind.
    """
    compiled = list(codes_in(module_code))
    names = {code.co_qualname for code in compiled}
    meanings = set(map(_meaning, compiled))
    own = (code for code in seen.functions.values() if Path(code.co_filename) == file)
    return all(code.co_qualname not in names or _meaning(code) in meanings for code in own)


def _cached_code(spec: ModuleSpec) -> CodeType | None:
    """Return the code in a module's .pyc file, unless the import may not have updated that file."""
    if spec.cached and not sys.dont_write_bytecode and os.access(spec.cached, os.W_OK):
        with contextlib.suppress(OSError, ImportError, EOFError):
            return SourcelessFileLoader(spec.name, spec.cached).get_code(spec.name)
    return None


def _meaning(code: CodeType) -> Hashable:
    """Return a key for comparing code objects that ignores their line numbers."""
    ops = list(dis.get_instructions(code))
    # Since Python 3.13, a class body loads and stores the number of its first line.
    line_loads = {at - 1 for at, op in enumerate(ops) if op.argrepr == "__firstlineno__"}
    instructions = tuple(
        (op.opname, _meaning_of_argument(op.argval))
        for at, op in enumerate(ops)
        if at not in line_loads
    )
    return code.co_qualname, code.co_varnames, code.co_exceptiontable, instructions


def _meaning_of_argument(value: object) -> Hashable:
    if type(value) is CodeType:
        return _meaning(value)
    return value if type(value) is frozenset else repr(value)  # 2 and 2.0 must differ


def _is_newer_than_program(file: Path) -> bool:
    import psutil  # slow to import

    return bool(file.stat().st_ctime > psutil.Process().create_time())
