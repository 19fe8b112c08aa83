"""Pickles the code of a running program, for the processes that run its job.

This is the only module that imports cloudpickle. `mapreduce.engine.usercode.shipping.loading` loads
the pickles.

Three kinds of definition need care when they are sent by value:

- For a recursive `type` alias, tasks receive only the name, not the definition.
- If a pydantic model refers to a class that is defined after it, call the model's `model_rebuild()`
  before you start the job.
- A function with `functools.singledispatch` can't be sent by value, so list its module in
  `modules=`.

Tasks receive only the module variables that the code uses. After `from settings import limit`, they
receive only `limit`. But code that says `settings.limit` uses the module object itself, so the
tasks receive all variables of `settings`.
"""

import builtins
import contextlib
import contextvars
import functools
import importlib
import io
import linecache
import operator
import os
import pkgutil
import sys
import threading
from collections.abc import Callable, Collection, Iterable, Iterator, Set
from types import CodeType, FunctionType, ModuleType
from typing import Any, BinaryIO

import cloudpickle
import msgspec

from mapreduce.api import Step
from mapreduce.engine.plan import options
from mapreduce.engine.plan.specs import Code, Compared, StepSpec
from mapreduce.engine.usercode.isolation import randomness
from mapreduce.engine.usercode.isolation.installed import Installed
from mapreduce.engine.usercode.settings import sending
from mapreduce.engine.usercode.shipping import lazy_annotations, lazy_imports, loading, structs
from mapreduce.engine.usercode.shipping.imports import codes_in, imported_by, location_of_name
from mapreduce.engine.usercode.shipping.loading import Program
from mapreduce.engine.usercode.shipping.ownership import installed_folders, is_own_file, location_of
from mapreduce.engine.usercode.shipping.source_check import NAMED
from mapreduce.errors import JobError

CLASS_BYTES = 64 << 10
"""Larger classes of the user's program are sent only if the job's code refers to them."""

_CODE = (FunctionType, type, ModuleType, functools._lru_cache_wrapper)
_SENTINEL: Any = getattr(builtins, "sentinel", None)  # new in Python 3.15
_Names = set[tuple[str, str]]
"""Pairs of a module's name and a name in it."""

_registering = threading.RLock()
"""Guards cloudpickle's registry of by-value modules, which all threads share."""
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
    is_strict: bool = False,
    variables: Collection[str] | None = None,
    compare: Callable[[list[Any], Set[str]], Compared] = lambda code, by_value: Compared(),
) -> tuple[Code, bytes]:
    """Pickle the code of a running program. Returns its description and the pickle.

    Classes of installed packages are pickled by name. Those of the program's own modules
    (`__main__`, notebooks, files in its folder) are pickled by value, as other machines don't have
    these files. Exceptions are modules in `sent_as_files`, and on the `same_machine` all except
    `__main__`.

    The pickle contains everything that the job's code uses from these modules. It also contains
    their other classes, so that objects of these can be keys and values. `needed` are further names
    that tasks use, each with its module. If the job's environment `variables` are passed, it also
    contains the settings of this process, except those that these variables choose.

    Modules that functions import when they are called are imported now. Such an import may never
    run, so what it would need is left out if that can't be pickled, unless `is_strict`.

    If tasks may import modules of the program, or the code has a cached function or looks for
    subclasses, `compare` gets all functions, classes and modules in the pickle and in `needed`, and
    the names of the modules that tasks don't import.
    """
    module = next(filter(None, map(_module_of, _code_in(program))), None)
    filename = getattr(module, "__file__", None) or "<interactive>"
    late: _Names = set()
    left_out: Set[str] = set()
    while True:
        own = own_modules(same_machine, sent_as_files)
        own_needed = {name for name in needed if sys.modules.get(name[0]) in own}
        try:
            with _registering, _by_value(own):
                settings = b"" if variables is None else sending.of_program(variables, _dumps_code)
                data, pickler = _pickled(program, own, late | own_needed, settings)
        except JobError:
            if is_strict or not late:
                raise
            left_out = {name for name, _ in late} - pickler.modules.keys()
            break
        if lazy_imports.PLACEHOLDER and own != own_modules(same_machine, sent_as_files):
            continue  # Lazy imports have loaded modules that must be pickled by value too.
        imported = set() if same_machine else _imported_late(pickler, sent_as_files)
        if imported <= late:
            break
        late |= imported
    compared = Compared()
    has_cache = any(type(value) is functools._lru_cache_wrapper for value in pickler.code)
    codes = (code for function in pickler.functions for code in codes_in(function.__code__))
    finds_subclasses = any("__subclasses__" in code.co_names for code in codes)
    if same_machine or sent_as_files or left_out or has_cache or finds_subclasses:
        of_items = [vars(sys.modules[m]).get(name) for m, name in needed if m in sys.modules]
        code = [*pickler.code, *(value for value in of_items if isinstance(value, _CODE))]
        compared = compare(code, {m.__name__ for m in own} - left_out | {"__main__"})
    return Code(kind="pickle", filename=filename, compared=compared), data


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


def _pickled(
    program: Program, own: Collection[ModuleType], late: _Names, settings: bytes
) -> tuple[bytes, "_Pickler"]:
    """Pickle the program, the globals it needs, and its source files, for `loading.load`.

    Return the pickle, and a pickler that has seen only the job's own code.
    """
    modules = set(map(_module_of, _code_in(program)))
    needed = {(module, name): vars(sys.modules[module])[name] for module, name in late}
    file = io.BytesIO()
    code_pickler = _Pickler(file)
    try:
        code_pickler.dump((tuple(program), needed))
    except Exception as error:  # an object's own methods may raise any error
        raise _refusal(error, program, late) from error
    code = file.getvalue()
    others = _classes_in(m for m in own if m in modules or m.__name__.encode() in code)
    file = io.BytesIO()
    pickler = _Pickler(file)
    names = others | _by_name([*code_pickler.functions, *code_pickler.sentinels]) | needed
    for module, _ in names:
        pickler.copy_of(vars(sys.modules[module]))
    # The sources and modules follow the code, as they are collected while it is pickled.
    # Subclasses come first, because `__subclasses__` lists them in the order of their creation.
    subclasses = tuple(_subclass(kind, own) for kind in program.subclasses)
    parts = _Call(operator.getitem, (subclasses, (*program[:-1], subclasses)), 1)
    pickler.dump((parts, names, pickler.sources, pickler.modules, settings))
    return file.getvalue(), code_pickler


def _subclass(kind: type, by_value: Collection[ModuleType]) -> object:
    """Return what to pickle for a subclass, which the import of its module may create again."""
    if _goes_by_name(kind) or _module_of(kind) in by_value:
        return kind
    place = kind.__bases__[0], kind.__module__, kind.__qualname__
    return _Call(loading.subclass, *place, loading.namesakes(*place).index(kind), _dumps_code(kind))


def _refusal(error: Exception, program: Program, late: _Names) -> JobError:
    from mapreduce.engine.usercode.shipping.unpicklable import culprit, decorated

    tracer = _Tracer(io.BytesIO())
    with contextlib.suppress(Exception):
        tracer.dump(tuple(program))
        for module, name in sorted(late):
            value = vars(sys.modules[module])[name]
            tracer.sent.append(loading.make_module({"__name__": module, name: value}))
            tracer.dump(value)
    cause = culprit(tracer.sent, functools.partial(can_pickle, pickler=_DataPickler))
    cause = cause or decorated(tracer.sent, can_pickle)
    return JobError(
        f"the job's code can't be pickled{cause and f' because of {cause}'}: {error}. Make the "
        "object in a function with @mapreduce.per_process; or, if it belongs to a module of yours, "
        "send that file with the job: modules=[...]"
    )


class _Call:
    """An object that unpickles as the result of a call, made once for all references to it."""

    def __init__(self, function: Callable[..., Any], *arguments: Any) -> None:
        self._call = function, arguments

    def __reduce__(self) -> tuple[Any, ...]:
        return self._call


class _Pickler(cloudpickle.Pickler):  # type: ignore[misc]
    """A cloudpickle pickler that also collects source files and the imports inside functions.

    It preserves the file names of code, which cloudpickle replaces since 3.1.3. Tracebacks can
    thus show the user's lines on machines that lack the files.
    """

    def __init__(self, file: BinaryIO) -> None:
        super().__init__(file, protocol=5)
        self._by_value = cloudpickle.list_registry_pickle_by_value()
        self._aliases: set[Any] = set()
        """The `type` aliases seen so far. Only a recursive alias is seen twice."""
        self.sources: dict[str, str] = {}
        self.functions: list[FunctionType] = []
        """The functions that are pickled by value."""
        self.sentinels: list[Any] = []
        """The sentinels that are pickled by value."""
        self.code: list[Any] = []
        """All functions, classes and modules, also those that are pickled by name."""
        self.modules: dict[str, _Call] = {}
        """The modules that are pickled by value, wholly or in part, with their packages."""
        self.imports: set[str] = set()
        self.names = {"__doc__"}
        """The names that functions may use from the modules that they import.

        `__doc__` ensures that at least one name of each such module is sent.
        """

    def reducer_override(self, value: Any) -> Any:
        """Reduce the objects that cloudpickle mishandles, and record the code that is pickled."""
        if isinstance(value, CodeType):
            name = value.co_filename
            if name not in self.sources:
                self.sources[name] = "".join(linecache.getlines(name))
            make, parts = self.dispatch_table[CodeType](value)
            return loading.make_code, (name, make, parts)
        if value is os.environ or value is os.environb:  # A copy would leak the user's secrets.
            return getattr, (os, "environ" if value is os.environ else "environb")
        if module := randomness.module_of(value):  # Tasks would not seed a copy.
            return pkgutil.resolve_name, (randomness.name_of_object(module),)
        if type(value) is contextvars.ContextVar and value not in Installed():
            default = contextvars.Context().run(loading.value_of, value)
            return loading.make_context_variable, (value.name, default, loading.value_of(value))
        if lazy := self._reduced_lazy(value):
            return lazy
        if type(value) is _SENTINEL and not _goes_by_name(value):
            self.sentinels.append(value)
            return _reduced_sentinel(value)
        if isinstance(value, FunctionType):
            lazy_imports.resolve([value])
        if isinstance(value, _CODE):
            self.code.append(value)
        if isinstance(value, functools._lru_cache_wrapper) and not _goes_by_name(value):
            return _reduced_cache(value)
        if type(value) is functools.cached_property:  # Its lock in Python 3.11 can't be pickled.
            return functools.cached_property, (value.func,), {"attrname": value.attrname}
        if isinstance(value, msgspec.Meta):
            return structs.reduced_constraints(value)
        try:
            reduced = super().reducer_override(value)
        except NameError:  # cloudpickle evaluates the annotations of a function
            reduced = super().reducer_override(lazy_annotations.evaluated(value))
        if isinstance(value, type(msgspec.Struct)) and reduced is not NotImplemented:
            return structs.with_fields(value, reduced)
        if lazy_annotations.ARE_LAZY and isinstance(value, type) and reduced is not NotImplemented:
            return self._sent_class(value, reduced)
        if type(value) is ModuleType and (copy := self.copy_of(vars(value))):
            names = {name: attr for name, attr in vars(value).items() if name != "__builtins__"}
            return loading.whole_module, (copy,), names, None, None, loading.fill_module
        if isinstance(value, FunctionType) and reduced is not NotImplemented:
            return self._sent_function(value, reduced)
        return reduced

    def _reduced_lazy(self, value: Any) -> tuple[Any, ...] | None:
        if type(value) is lazy_imports.PLACEHOLDER:
            return operator.getitem, ([value.resolve()], 0)
        if type(value) is lazy_annotations.ALIAS and not _goes_by_name(value):
            is_recursive = value in self._aliases
            self._aliases.add(value)
            return lazy_annotations.reduced_alias(value, is_recursive=is_recursive)
        return lazy_annotations.without_scope(value) if lazy_annotations.ARE_LAZY else None

    def _sent_class(self, kind: type, reduced: tuple[Any, ...]) -> tuple[Any, ...]:
        can_send = functools.partial(can_pickle, pickler=_AnnotationPickler)
        return lazy_annotations.with_annotations(kind, reduced, can_send)

    def _sent_function(self, function: FunctionType, reduced: tuple[Any, ...]) -> tuple[Any, ...]:
        self.functions.append(function)
        if imported := set(imported_by(function)):
            self.imports |= imported
            self.names.update(*(code.co_names for code in codes_in(function.__code__)))
        if (copy := self.copy_of(function.__globals__)) is None:
            return reduced
        make, (code, _, *others), *state = reduced
        return make, (code, _Call(vars, copy), *others), *state

    def copy_of(self, space: dict[str, Any]) -> _Call | None:
        """Return the placeholder for the module with these globals, if it is pickled by value.

        Without a shared placeholder, cloudpickle would make one copy of the module for its
        functions, and another for the variables that refer to it.
        """
        name = str(space.get("__name__"))
        if name not in self._by_value or getattr(sys.modules.get(name), "__dict__", 0) is not space:
            return None
        if name not in self.modules:
            if package := sys.modules.get(name.rpartition(".")[0]):
                self.copy_of(vars(package))
            place = ("__name__", "__package__", "__file__", "__path__")
            names = {key: space[key] for key in place if key in space}
            if "__path__" in names:
                # A namespace package's `__path__` object looks up its parent, so send a list.
                names["__path__"] = list(names["__path__"])
            self.modules[name] = _Call(loading.make_module, names)
        return self.modules[name]


def dumps(value: Any) -> bytes:
    """Pickle a value for another process, with the classes that a script has defined."""
    return bytes(cloudpickle.dumps(value))


def _dumps_code(value: Any) -> bytes:
    _Pickler(file := io.BytesIO()).dump(value)
    return file.getvalue()


def dump_value(value: Any, file: Any, reduce: Callable[[Any], Any], modules: Set[str]) -> Any:
    """Pickle a value from `modules`, which tasks import, and return the pickler's memo.

    `reduce` is asked first about each object, like `reducer_override`.
    """

    class Pickler(_Pickler):
        def reducer_override(self, value: Any) -> Any:
            reduced = reduce(value)
            return super().reducer_override(value) if reduced is NotImplemented else reduced

        def _sent_function(self, function: FunctionType, reduced: tuple[Any, ...]) -> Any:
            module = function.__globals__.get("__name__", "")
            if module not in modules or function.__globals__ is not vars(sys.modules[module]):
                return reduced
            # The module's own lambdas and closures use its globals in the task, and not copies.
            make, (code, _, *others), (state, slots), *rest = reduced
            slots = slots | {"__globals__": {}, "_cloudpickle_submodules": []}
            return make, (code, _Call(vars, sys.modules[module]), *others), (state, slots), *rest

    with _registering:
        pickler = Pickler(file)
        pickler.dump(value)
    return pickler.memo


class _Tracer(_Pickler):
    """A pickler that records the objects it pickles by value, to explain a failure."""

    def __init__(self, file: BinaryIO) -> None:
        super().__init__(file)
        self.sent: list[Any] = []

    def reducer_override(self, value: Any) -> Any:
        reduced = super().reducer_override(value)
        if isinstance(value, ModuleType):
            is_by_value = value.__name__ in self.modules
        else:
            is_by_value = reduced is not NotImplemented or not isinstance(value, _CODE)
        self.sent += [value] if is_by_value else []
        return reduced


class _AnnotationPickler(_Pickler):
    """A pickler for testing one annotation. It skips nested annotations, which may be cyclic."""

    def _sent_class(self, kind: type, reduced: tuple[Any, ...]) -> tuple[Any, ...]:
        return lazy_annotations.with_annotations(kind, reduced, lambda annotation: False)


class _DataPickler(_Pickler):
    """A pickler for testing data alone. It skips functions, classes and modules."""

    def reducer_override(self, value: Any) -> Any:
        is_code = isinstance(value, _CODE) and value is not int
        return (int, ()) if is_code else super().reducer_override(value)


def can_pickle(value: Any, pickler: type[_Pickler] = _Pickler) -> bool:
    try:
        pickler(io.BytesIO()).dump(value)
    except Exception:
        return False
    return True


def _goes_by_name(value: Any) -> bool:
    """Return whether tasks can import a class, alias, sentinel or cached function by name."""
    module: Any = _module_of(value)
    by_value = {"__main__", *cloudpickle.list_registry_pickle_by_value()}
    if module is None or module.__name__ in by_value:
        return False
    path = getattr(value, "__qualname__", getattr(value, "__name__", "")).split(".")
    resolved = functools.reduce(lambda owner, name: getattr(owner, name, None), path, module)
    return getattr(resolved, "__func__", resolved) is value


def _reduced_cache(cached: Any) -> tuple[Any, ...]:
    """Return a reduce tuple that recreates an `lru_cache` function with an empty cache."""
    options = cached.cache_parameters()
    attributes = {name: attr for name, attr in vars(cached).items() if name != "cache_parameters"}
    arguments = cached.__wrapped__, options["maxsize"], options["typed"]
    return loading.make_cached, arguments, attributes


def _reduced_sentinel(value: Any) -> tuple[Any, ...]:
    """Return a reduce tuple that creates a new sentinel, once for all references to `value`."""
    make = functools.partial(_SENTINEL, repr=repr(value))
    return make, (value.__name__,), (None, {"__module__": value.__module__})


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


def own_modules(same_machine: bool, sent_as_files: Collection[str]) -> list[ModuleType]:
    """Return the program's currently imported modules that must be pickled by value."""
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
    """Return the program's own modules whose names occur in the pickle `data`.

    If the job's code contains these names, the modules' classes are sent with it.
    """
    names = (module.__name__ for module in own_modules(False, ()))
    return tuple(sorted(name for name in names if name.encode() in data))


def _code_in(program: Program) -> list[Any]:
    """Return a program's classes and functions, starting with the first step's mapper."""
    values = [*program.mappers]
    values += (getattr(step, field) for step in program.steps for field in NAMED)
    return [value for value in values if callable(value)]


def named(step: Step) -> StepSpec:
    """Return a step's specification, with names instead of code, and without its inputs."""
    fields = options.converted(options.StepOptions, step)
    names = {field: _name(fields[field]) for field in NAMED}
    return StepSpec(**{**fields, **names, "mapper": names["mapper"] or ""})


def _name(value: Any) -> Any:
    if value is None or isinstance(value, bool):
        return value
    if isinstance(value, functools.partial) and isinstance(value.func, FunctionType):
        value = value.func  # The partial's repr would contain a memory address.
    return getattr(value, "__name__", repr(value))


def _classes_in(modules: Iterable[ModuleType]) -> dict[tuple[str, str], Any]:
    """Return the small, picklable classes that these modules define at their top level."""
    return {
        (module.__name__, name): value
        for module in modules
        for name, value in list(vars(module).items())
        if isinstance(value, type) and value.__module__ == module.__name__ and _is_small(value)
    }


def _by_name(values: Iterable[Any]) -> dict[tuple[str, str], Any]:
    """Return the top-level functions and sentinels by (module, name), as pickle looks them up."""
    named_values = (((value.__module__, value.__name__), value) for value in values)
    return {
        (module, name): value
        for (module, name), value in named_values
        if getattr(sys.modules.get(module), name, None) is value
    }


def _is_small(kind: type) -> bool:
    try:
        file = io.BytesIO()
        _Pickler(file).dump(kind)
        return file.tell() <= CLASS_BYTES
    except Exception:  # Skip an unpicklable class, because the job may not need it.
        return False


def _module_of(value: Any) -> ModuleType | None:
    return sys.modules.get(getattr(value, "__module__", None) or "")
