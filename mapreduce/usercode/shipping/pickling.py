"""Pickles the code of a running program, for the processes that run its job.

This is the only module that imports cloudpickle. `mapreduce.usercode.shipping.loading` loads the
pickles.
"""

import contextlib
import functools
import importlib
import io
import linecache
import os
import pickle
import sys
import threading
from collections.abc import Collection, Iterable, Iterator
from types import CodeType, FunctionType, ModuleType
from typing import Any, BinaryIO

import cloudpickle
import msgspec

from mapreduce.api import Step
from mapreduce.errors import JobError
from mapreduce.jobs import options
from mapreduce.jobs.specs import Code, StepSpec
from mapreduce.usercode.shipping import loading, own_variables, structs
from mapreduce.usercode.shipping.imports import codes_in, imported_by, location_of_name
from mapreduce.usercode.shipping.loading import Program
from mapreduce.usercode.shipping.ownership import installed_folders, is_own_file, location_of
from mapreduce.usercode.shipping.source_check import NAMED

CLASS_BYTES = 64 << 10
"""Larger classes of the user's program are sent only if the job's code refers to them."""

_Names = set[tuple[str, str]]
"""Pairs of a module's name and a name in it."""

_registering = threading.RLock()
"""cloudpickle has one list of the modules that it pickles by value, for all threads."""
os.register_at_fork(
    before=_registering.acquire,
    after_in_parent=_registering.release,
    after_in_child=_registering.release,
)


def pickle_program(
    program: Program,
    *,
    same_machine: bool = False,
    sent_as_files: Collection[str] = (),
    needed: Collection[tuple[str, str]] = (),
) -> tuple[Code, bytes]:
    """Pickle the code of a running program. Returns its description and the pickle.

    Classes of installed packages are pickled by name. Those of the program's own modules
    (`__main__`, notebooks, files in its folder) are pickled by value, as other machines don't have
    these files. Exceptions are modules in `sent_as_files`, and on the `same_machine` all except
    `__main__`.

    The pickle contains everything that the job's code uses from these modules. It also contains
    their other classes, so that objects of these can be keys and values. Modules that functions
    import when they are called are imported now. `needed` are further names that tasks use, each
    with its module.
    """
    module = next(filter(None, map(_module_of, _code_in(program))), None)
    filename = getattr(module, "__file__", None) or "<interactive>"
    late: _Names = set()
    data = b""
    while True:
        own = _own_modules(same_machine, sent_as_files)
        own_needed = {name for name in needed if sys.modules.get(name[0]) in own}
        try:
            with _registering, _by_value(own):
                data, pickler = _pickled(program, own, late | own_needed)
        except (TypeError, pickle.PicklingError, AttributeError) as error:
            if late:  # an import inside a function may never run; if it does, its error says more
                break
            raise JobError(
                f"the job's classes can't be pickled: {error}; if the object belongs to a module "
                "of yours, send that file with the job: modules=[...]"
            ) from error
        imported = set() if same_machine else _imported_late(pickler, sent_as_files)
        if imported <= late:
            break
        late |= imported
    variables = own_variables.checksums(pickler.code) if same_machine else {}
    return Code(kind="pickle", filename=filename, variables=variables), data


@contextlib.contextmanager
def _by_value(modules: Iterable[ModuleType]) -> Iterator[None]:
    registered = [module for module in modules if module.__name__ != "__main__"]
    for module in registered:
        cloudpickle.register_pickle_by_value(module)
    try:
        yield
    finally:
        for module in registered:
            cloudpickle.unregister_pickle_by_value(module)


def _pickled(program: Program, own: Iterable[ModuleType], late: _Names) -> tuple[bytes, "_Pickler"]:
    """The program, names that it needs in its modules, and sources, pickled for `loading.load`.
    Also returns the pickler of the job's own code."""
    modules = set(map(_module_of, _code_in(program)))
    needed = {(module, name): vars(sys.modules[module])[name] for module, name in late}
    file = io.BytesIO()
    code_pickler = _Pickler(file)
    code_pickler.dump((tuple(program), needed))
    code = file.getvalue()
    others = _classes_in(one for one in own if one in modules or one.__name__.encode() in code)
    file = io.BytesIO()
    pickler = _Pickler(file)
    # The sources come last, as they are collected while the rest is pickled.
    pickler.dump(
        (tuple(program), others | _by_name(code_pickler.functions) | needed, pickler.sources)
    )
    return file.getvalue(), code_pickler


class _Pickler(cloudpickle.Pickler):  # type: ignore[misc]
    """Keeps the file names of code, which cloudpickle replaces since 3.1.3, and collects the source
    files. So tracebacks show the user's lines on machines without these files. Also collects the
    imports inside functions."""

    def __init__(self, file: BinaryIO) -> None:
        super().__init__(file, protocol=5)
        self.sources: dict[str, str] = {}
        self.functions: list[FunctionType] = []
        """The functions that are pickled by value."""
        self.code: list[Any] = []
        """All functions, classes and modules, also those that are pickled by name."""
        self.imports: set[str] = set()
        self.names = {"__doc__"}
        """The names that functions with imports may use from the imported modules. `__doc__` makes
        sure that at least one name of each module is sent."""

    def reducer_override(self, value: Any) -> Any:
        """Called by Python for each object that is not of a simple built-in type."""
        if isinstance(value, CodeType):
            name = value.co_filename
            if name not in self.sources:
                self.sources[name] = "".join(linecache.getlines(name))
            make, parts = self.dispatch_table[CodeType](value)
            return loading.make_code, (name, make, parts)
        if isinstance(value, FunctionType | type | ModuleType | functools._lru_cache_wrapper):
            self.code.append(value)
        if isinstance(value, functools._lru_cache_wrapper) and not _goes_by_name(value):
            return _reduced_cache(value)
        if type(value) is functools.cached_property:  # it has a lock in Python 3.11
            return functools.cached_property, (value.func,), {"attrname": value.attrname}
        if isinstance(value, msgspec.Meta):
            return structs.reduced_constraints(value)
        reduced = super().reducer_override(value)
        if isinstance(value, type(msgspec.Struct)) and reduced is not NotImplemented:
            return structs.with_fields(value, reduced)
        is_sent = isinstance(value, FunctionType) and reduced is not NotImplemented
        if is_sent:
            self.functions.append(value)
        if is_sent and (imported := set(imported_by(value))):
            self.imports |= imported
            self.names.update(*(code.co_names for code in codes_in(value.__code__)))
        return reduced


def _goes_by_name(cached: Any) -> bool:
    """True if tasks can import a function with an `lru_cache`. pickle takes that for granted."""
    module: Any = _module_of(cached)
    by_value = {"__main__", *cloudpickle.list_registry_pickle_by_value()}
    if module is None or module.__name__ in by_value:
        return False
    path = getattr(cached, "__qualname__", "").split(".")
    found = functools.reduce(lambda owner, name: getattr(owner, name, None), path, module)
    return getattr(found, "__func__", found) is cached


def _reduced_cache(cached: Any) -> tuple[Any, ...]:
    """The function with an empty cache."""
    options = cached.cache_parameters()
    attributes = {name: one for name, one in vars(cached).items() if name != "cache_parameters"}
    arguments = cached.__wrapped__, options["maxsize"], options["typed"]
    return loading.make_cached, arguments, attributes


def _imported_late(pickler: _Pickler, sent_as_files: Collection[str]) -> _Names:
    """Import the program's own modules that functions import. Returns the names that they use."""
    names: _Names = set()
    installed = installed_folders()
    for name in sorted(pickler.imports):
        top = name.partition(".")[0]
        if top in sent_as_files or not is_own_file(location_of_name(top), installed):
            continue
        with contextlib.suppress(Exception):  # user code may handle this error when it is called
            module = importlib.import_module(name)
            names |= {(name, used) for used in vars(module).keys() & pickler.names}
    return names


def _own_modules(same_machine: bool, sent_as_files: Collection[str]) -> list[ModuleType]:
    """The program's own modules that are imported now."""
    if same_machine:
        return [sys.modules["__main__"]]
    installed = installed_folders()
    others = {*sent_as_files, cloudpickle.__name__}
    return [
        module
        for name, module in list(sys.modules.items())
        if type(module) is ModuleType
        and module.__name__ == name
        and name.partition(".")[0] not in others
        and (name == "__main__" or is_own_file(location_of(module), installed))
    ]


def own_modules_in(data: bytes) -> tuple[str, ...]:
    """The program's own modules that a pickle may name. Code that has these names is sent with the
    classes of these modules."""
    names = (module.__name__ for module in _own_modules(False, ()))
    return tuple(sorted(name for name in names if name.encode() in data))


def _code_in(program: Program) -> list[Any]:
    """All classes and functions of a program, the first step's mapper first."""
    values = [*program.mappers]
    values += (getattr(step, field) for step in program.steps for field in NAMED)
    return [value for value in values if callable(value)]


def named(step: Step) -> StepSpec:
    """The specification of a step, with names instead of code, and without its inputs."""
    fields = {field: getattr(step, field) for field in options.names(options.StepOptions)}
    names = {field: _name(fields[field]) for field in NAMED}
    return StepSpec(**{**fields, **names, "mapper": names["mapper"] or ""})


def _name(value: Any) -> Any:
    if value is None or isinstance(value, bool):
        return value
    if isinstance(value, functools.partial) and isinstance(value.func, FunctionType):
        value = value.func  # its repr has an address
    return getattr(value, "__name__", repr(value))


def _classes_in(modules: Iterable[ModuleType]) -> dict[tuple[str, str], Any]:
    """The small classes that these modules define at their top level, if they can be pickled."""
    return {
        (module.__name__, name): value
        for module in modules
        for name, value in list(vars(module).items())
        if isinstance(value, type) and value.__module__ == module.__name__ and _is_small(value)
    }


def _by_name(functions: Iterable[FunctionType]) -> dict[tuple[str, str], Any]:
    """The functions at the top level of their modules. A process pool looks them up there."""
    return {
        (function.__module__, function.__name__): function
        for function in functions
        if getattr(_module_of(function), function.__name__, None) is function
    }


def _is_small(kind: type) -> bool:
    try:
        file = io.BytesIO()
        _Pickler(file).dump(kind)
        return file.tell() <= CLASS_BYTES
    except Exception:  # the job may not need the class
        return False


def _module_of(value: Any) -> ModuleType | None:
    return sys.modules.get(getattr(value, "__module__", None) or "")
