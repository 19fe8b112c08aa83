"""Loads the user's code where a job runs, from a source file or a pickle."""

import dataclasses
import functools
import importlib.util
import inspect
import io
import linecache
import pickle
import sys
from collections.abc import Callable, Mapping, Sequence
from types import CodeType, ModuleType
from typing import Any, NamedTuple

from mapreduce.api import Input, Step
from mapreduce.engine.plan import options
from mapreduce.engine.plan.graph import mappers_of
from mapreduce.engine.plan.specs import Code, JobSpec, StepSpec
from mapreduce.engine.usercode.executables import streaming
from mapreduce.engine.usercode.shipping import log_levels, stored_code
from mapreduce.engine.usercode.shipping.source_check import NAMED
from mapreduce.errors import NO_MODULE, JobError, SourceError
from mapreduce.old_names import current_global

PYTHON = f"{sys.version_info.major}.{sys.version_info.minor}"
"""The version of Python. Only the version that has pickled code can load it."""
MODULE = "mapreduce_job"
"""The module that a job's source file becomes. Pickles of its objects have this name, and a later
run may reuse them."""


class Program(NamedTuple):
    """All the code of a job. `InputSpec.mapper` is an index into `mappers`."""

    mappers: tuple[Callable[..., Any] | None, ...]
    steps: tuple[Step, ...]


def program_of(steps: Sequence[Step], job_inputs: Sequence[Input]) -> Program:
    """The code of a `Job`. Its steps lose their inputs, which tasks know from the specification,
    and of which results can't be pickled."""
    bare = (
        dataclasses.replace(step, inputs=None, broadcast=())
        if step.inputs or step.broadcast
        else step
        for step in steps
    )
    return Program(mappers_of(steps, job_inputs), tuple(bare))


def module_name(run: str) -> str:
    """The name of `MODULE` in the pickles of a run that an earlier version has begun."""
    return f"{MODULE}_{run.replace('.', '_')}"


def load_source(source: bytes, filename: str, name: str) -> ModuleType:
    """Run a source file as the module `name`. Tracebacks show `filename` and the lines."""
    spec = importlib.util.spec_from_loader(name, loader=None, origin=filename)
    assert spec is not None
    module = importlib.util.module_from_spec(spec)
    module.__file__ = filename
    _show_lines(filename, importlib.util.decode_source(source))
    sys.modules[name] = module
    exec(compile(source, filename, "exec", dont_inherit=True), module.__dict__)
    return module


def _show_lines(filename: str, text: str) -> None:
    """Let tracebacks show `text`, even if this machine has another file of that name."""
    lines = io.StringIO(text).readlines()
    if lines and linecache.getlines(filename) != lines:
        linecache.cache[filename] = (len(text), None, lines, filename)


def make_code(filename: str, make: Callable[..., CodeType], parts: Sequence[Any]) -> CodeType:
    """Create a code object from a pickle, with its original file name."""
    return make(*parts).replace(co_filename=filename)


def make_cached(function: Callable[..., Any], maxsize: int | None, typed: bool) -> Any:
    """Give a function from a pickle its `lru_cache` again."""
    return functools.lru_cache(maxsize, typed)(function)


def load(spec: JobSpec, data: bytes, run: str, *, beside_program: bool = False) -> Program:
    """Load the code of a job from its stored form `data`. A source file is run. `beside_program`
    is True in the process that has pickled the code.

    Errors of the user's code are raised unchanged. Raises `SourceError` for a missing class.
    """
    _remove_sent_modules()
    try:
        if spec.code.kind == "pickle":
            return _unpickled(spec, data, _NewClasses if beside_program else _Unpickler)
        return _loaded(spec, data, run)
    except ImportError as error:
        error.add_note(NO_MODULE)
        raise


def _loaded(spec: JobSpec, data: bytes, run: str) -> Program:
    if spec.code.kind == "executables":
        steps = tuple(streaming.step(spec.code.lines, step) for step in spec.steps)
        return Program((steps[0].mapper,), steps)
    module = load_source(data, spec.code.filename, MODULE)
    sys.modules[module_name(run)] = module
    if spec.code.job is not None:
        found = job_in(module, spec.code, _accepted_params(module, spec))
        job = compiled(found, spec.code, **spec.pipeline_options)
        return program_of(job.steps, job.inputs)
    steps = tuple(_step(module, spec.code, step) for step in spec.steps)
    others = (_named(module, spec.code, name) for name in spec.code.mappers)
    return Program((steps[0].mapper, *others), steps)


def job_in(module: ModuleType, code: Code, params: Mapping[str, str]) -> Any:
    """The `Job` or `Dataset` that a source file defines, or that a function in it returns for the
    parameters."""
    value = _named(module, code, code.job)
    job = value if _is_job(value) else _call(value, code, params)
    if not _is_job(job):
        raise SourceError(
            f"{code.filename}: {code.job} is {type(job).__name__}; it has to be a mapreduce.Job "
            "or a Dataset without an action such as write(), or a function that returns one"
        )
    return job


def compiled(job: Any, code: Code, **options: Any) -> Any:
    """The `Job` for what `job_in` has found."""
    return job.to_job(**code.pipeline, **options) if is_pipeline(job) else job


def is_pipeline(value: Any) -> bool:
    """True for a `Dataset`. Like `Job`, that class is in a layer above."""
    return hasattr(value, "to_job")


def _is_job(value: Any) -> bool:
    return hasattr(value, "steps") or is_pipeline(value)


def _accepted_params(module: ModuleType, spec: JobSpec) -> Mapping[str, str]:
    """The job's parameters that the function which creates the job accepts. The job may have more,
    which that function has set."""
    value = _named(module, spec.code, spec.code.job)
    if _is_job(value):
        return {}
    parameters = inspect.signature(value).parameters
    if any(one.kind is one.VAR_KEYWORD for one in parameters.values()):
        return spec.params
    return {name: text for name, text in spec.params.items() if name in parameters}


def _call(make: Callable[..., Any], code: Code, params: Mapping[str, str]) -> Any:
    signature = inspect.signature(make, eval_str=True)
    try:
        signature.bind(**params)
    except TypeError as error:
        raise SourceError(
            f"{code.filename}: {code.job}{signature} can't be called with the parameters "
            f"{dict(params)}: {error}; set them with --set"
        ) from None
    values = {name: _parameter(signature, code, name, text) for name, text in params.items()}
    return make(**values)


def _parameter(signature: inspect.Signature, code: Code, name: str, text: str) -> Any:
    """Convert a parameter to its type in the function's signature, if that has one."""
    parameter = signature.parameters.get(name)
    convert = _TYPES.get(parameter.annotation if parameter else str, str)
    try:
        return convert(text)
    except (KeyError, ValueError):
        kind = "yes or no" if parameter and parameter.annotation is bool else convert.__name__
        raise SourceError(
            f"{code.filename}: the parameter {name} of {code.job}{signature} must be {kind}, "
            f"not {text!r}"
        ) from None


_TYPES: Mapping[Any, Callable[[str], Any]] = {
    int: int,
    float: float,
    bool: {"yes": True, "no": False, "True": True, "False": False}.__getitem__,
}
"""Parameter type -> a function that converts the text of `--set`. `Job(params=...)` writes "True"
and "False"."""


def _unpickled(spec: JobSpec, data: bytes, unpickler: type[pickle.Unpickler]) -> Program:
    if spec.python not in ("", PYTHON):
        raise JobError(
            f"the code of job {spec.name!r} was pickled by Python {spec.python}, but this worker "
            f"runs Python {PYTHON}, which can't load it: use the same version for both, or submit "
            "the job as a source file (`mapreduce new_job`)"
        )
    loaded = unpickler(io.BytesIO(stored_code.pickle_of(spec, data))).load()
    program, others, sources, copies = (*loaded, {}, {})[:4]  # older versions sent fewer
    for filename, text in sources.items():
        _show_lines(filename, text)
    for module in copies:
        _module_for(module, copies)
    for (module, name), value in others.items():
        setattr(_module_for(module, copies), name, value)
    log_levels.apply(spec.code.log_levels)
    return Program(*program)


class _Unpickler(pickle.Unpickler):
    """Also loads the jobs that earlier releases have stored. Their objects lack the fields that
    were added since, so a new field of `Step`, `Input` or `Executable` needs a default."""

    def find_class(self, module: str, name: str) -> Any:
        return super().find_class(*current_global(module, name))


class _NewClasses(_Unpickler):
    """Where cloudpickle finds the original of a class, it gives that the methods of the pickle."""

    def find_class(self, module: str, name: str) -> Any:
        found = super().find_class(module, name)
        if name in ("_make_skeleton_class", "_make_skeleton_enum"):
            return lambda *parts: found(*parts[:-2], None, parts[-1])  # without the class's id
        return found


# Modules that travel by value. Stored jobs name the public functions here. ------------------------


class SentModule(ModuleType):
    """The one copy of a module of the program. It is the globals of the module's functions, the
    value of all variables that refer to the module, and what `import` finds."""

    def __reduce__(self) -> tuple[Any, ...]:
        """For libraries that pickle the job's functions again, such as joblib."""
        names = {name: value for name, value in vars(self).items() if name != "__builtins__"}
        return make_module, ({"__name__": self.__name__},), names


class _PartialModule(SentModule):
    """It has only the names that the job's code uses."""

    def __getattr__(self, name: str) -> Any:
        raise AttributeError(
            f"{name!r} of the program's module {self.__name__!r} was not sent: send the whole file "
            "with the job, modules=[...]"
        )


def make_module(names: Mapping[str, Any]) -> ModuleType:
    """A module with its name and place. Its functions add the globals that they use."""
    module = _PartialModule(names["__name__"])
    vars(module).update(names)
    return module


def whole_module(module: ModuleType) -> ModuleType:
    """A module from `make_module`, to which the pickle then gives all its names."""
    module.__class__ = SentModule
    return module


def fill_module(module: ModuleType, names: Mapping[str, Any]) -> None:
    vars(module).update(names)


def _module_for(name: str, copies: Mapping[str, ModuleType]) -> ModuleType:
    """The module that gets the names which were sent. `import` needs the packages above it too:
    they are among the `copies`, or, in a pickle of an older version, may be on this machine."""
    if name not in sys.modules:
        package, _, last = name.rpartition(".")
        needs_package = package in copies or (package and _is_missing(name.partition(".")[0]))
        sys.modules[name] = copies.get(name) or _PartialModule(name)
        if needs_package:
            # `from .prices import prices` has given the name to something else.
            vars(_module_for(package, copies)).setdefault(last, sys.modules[name])
    return sys.modules[name]


def _is_missing(package: str) -> bool:
    if package in sys.modules:
        return isinstance(sys.modules[package], SentModule)
    return importlib.util.find_spec(package) is None


def _remove_sent_modules() -> None:
    """Remove those of the last job: the next job may have other modules of their names."""
    for name, module in list(sys.modules.items()):
        if isinstance(module, SentModule):
            del sys.modules[name]


def _step(module: ModuleType, code: Code, step: StepSpec) -> Step:
    def part(field: str) -> Any:
        name = getattr(step, field)
        if not isinstance(name, str) or field not in NAMED:
            return name
        value = getattr(module, name, None)
        is_text = isinstance(value, str) and field in ("reducer", "combiner")  # such as "sum"
        return value if is_text else _named(module, code, name)

    return Step(**{field: part(field) for field in options.names(options.StepOptions)})


def _named(module: ModuleType, code: Code, name: str | None) -> Any:
    """The class, function or job with this name in the user's module."""
    value = getattr(module, name or "", None)
    if value is None or not (callable(value) or _is_job(value)):
        raise SourceError(f"{code.filename} has no class {name} after it has run")
    return value
