"""Checks source files without running them, for masters and commands."""

import ast
import threading
from collections.abc import Iterable, Mapping, Sequence
from typing import Any

import msgspec

from mapreduce.api import MAP_METHODS, check_partition_reducer
from mapreduce.data import formats
from mapreduce.engine.plan import options
from mapreduce.engine.plan.plan import ExecutionPlan
from mapreduce.engine.plan.specs import Code, JobSpec, StepSpec
from mapreduce.errors import JobError, SourceError

DEFAULTS = {
    "mapper": "MyMapper",
    "reducer": "MyReducer",
    "combiner": "MyCombiner",
    "partitioner": "MyPartitioner",
    "do_hash": "do_hash",
}
"""The default names of the classes and functions in a source file."""
FUNCTIONS = {"mapper": "mapper", "reducer": "reducer", "combiner": "combiner"}
"""The default names in a file that has a `mapper` instead of `MyMapper`."""
_REMEDIES = {
    "MyMapper": "name the mapper with --mapper CLASS, or define a whole job: job = Job(...), or "
    "job = Dataset.read()...",
    "MyReducer": "name the reducer with --reducer CLASS, or run only the mapper with --reducers 0",
}
"""Remedies if a source file lacks a class that every job has by default."""
_PARTITIONING = ("partitioner", "do_hash")
"""The fields that choose the partition of a key. A step has at most one of them."""
JOB = "job"
"""The default name of a whole job in a source file."""
NAMED = options.names(options.StepOptions, is_code=True)
"""The fields of a step that contain code."""

_Function = ast.FunctionDef | ast.AsyncFunctionDef

_parsing = threading.Lock()
"""Parsing is not thread-safe: https://github.com/python/cpython/issues/106905"""


def check_source(source: bytes, code: Code, steps: Sequence[StepSpec]) -> tuple[StepSpec, ...]:
    """Complete the steps of a job from a source file, without running it.

    Missing names get their defaults: `MyMapper`; `MyReducer` unless `reducers` is 0; and if the
    file has them, `MyCombiner`, and `MyPartitioner` or `do_hash`. Raises `SourceError` if the file
    is not valid Python, with the line, or if it lacks a name, with the names that it has.

    >>> source = b"class MyMapper: ...\\nclass MyReducer: ..."
    >>> [step] = check_source(source, Code(filename="wc.py"), [StepSpec()])
    >>> step.mapper, step.reducer, step.combiner
    ('MyMapper', 'MyReducer', None)
    """
    names = names_in(source, code.filename)
    for name in (code.job, *code.mappers):
        _check_has(name, names, code.filename)
    if code.job is not None:
        return tuple(steps)
    checked = tuple(_with_defaults(step, names, code.filename) for step in steps)
    for step in checked:
        for field in NAMED:
            _check_has(getattr(step, field), names, code.filename)
    async_mappers = _async_mappers(parsed(source))
    return tuple(_with_concurrency(step, code, async_mappers) for step in checked)


def _with_concurrency(step: StepSpec, code: Code, is_async: Mapping[str, bool]) -> StepSpec:
    kinds = [is_async.get(name) for name in (step.mapper, *code.mappers)]
    if step.concurrency and all(kind is False for kind in kinds):
        raise not_async(step.concurrency)
    if any(kinds) and not step.concurrency:
        return msgspec.structs.replace(step, concurrency=options.CONCURRENCY)
    return step


def not_async(concurrency: int) -> JobError:
    return JobError(
        f"the step has a concurrency of {concurrency}, but no async mapper: define its map with "
        "async def, or leave concurrency out"
    )


def _async_mappers(tree: ast.Module) -> dict[str, bool]:
    """Return whether each function and mapper class in a file is async, where that is certain."""
    is_async: dict[str, bool] = {}
    for node in tree.body:
        if isinstance(node, ast.ClassDef):
            own = {part.name: part for part in node.body if isinstance(part, _Function)}
            kinds = [_is_async(own[name]) for name in MAP_METHODS if name in own]
            kind = next(
                iter(kinds or [is_async[base] for base in _bases(node) & is_async.keys()]), None
            )
        elif isinstance(node, _Function):
            kind = _is_async(node)
        else:
            continue
        if kind is not None:
            is_async[node.name] = kind
    return is_async


def _is_async(function: _Function) -> bool | None:
    """Return whether a mapper is async, or None if it is decorated or may be a factory."""
    if isinstance(function, ast.AsyncFunctionDef):
        return True
    is_plain = len(function.args.args) > len(function.args.defaults) and not function.decorator_list
    return False if is_plain else None


def check_classes(source: bytes, spec: JobSpec) -> None:
    """Raise `JobError` if a class in the source file conflicts with the job's options.

    A `PartitionReducer` does not support all options, and `map_table` needs input that can be
    read as tables. Only classes that the file itself defines are checked.
    """
    classes = [node for node in ast.walk(parsed(source)) if isinstance(node, ast.ClassDef)]
    partition_reducers = _partition_reducers(classes)
    for step in spec.steps:
        if step.reducer in partition_reducers:
            check_partition_reducer(step, spec.skip_bad_records)
    if spec.code.job is None:  # `Job` itself has checked the mappers of a complete job
        _check_mappers(spec, _table_mappers(classes))


def _check_mappers(spec: JobSpec, table_mappers: set[str]) -> None:
    ExecutionPlan(spec).check()
    for index, step in enumerate(spec.steps):
        mappers = step.mapper, *spec.code.mappers
        for entry in ExecutionPlan(spec).inputs(index, str):
            if entry.mapper >= len(mappers):
                raise JobError(
                    f"an input of {step.label(index)} has the mapper {entry.mapper}, but the job's "
                    f"code names {len(spec.code.mappers)} mappers"
                )
            if mappers[entry.mapper] in table_mappers:
                formats.table_reader(formats.reading(entry.format))


def _partition_reducers(classes: Iterable[ast.ClassDef]) -> set[str]:
    """Return the names of `PartitionReducer` and its direct and indirect subclasses."""
    names = {"PartitionReducer"}
    for node in classes:
        if _bases(node) & names:
            names.add(node.name)
    return names


def _table_mappers(classes: Iterable[ast.ClassDef]) -> set[str]:
    """Return the names of the classes that map with `map_table`."""
    methods: dict[str, set[str]] = {}
    for node in classes:
        own = {part.name for part in node.body if isinstance(part, _Function)}
        methods[node.name] = own.union(*(methods.get(base, ()) for base in _bases(node)))
    return {
        name
        for name, defined in methods.items()
        if next(filter(defined.__contains__, MAP_METHODS), "") == "map_table"
    }


def _bases(node: ast.ClassDef) -> set[str]:
    return {ast.unparse(base).rpartition(".")[2] for base in node.bases}


def _check_has(name: str | bool | None, names: Sequence[str], filename: str) -> None:
    if isinstance(name, str) and name not in names:
        import difflib  # only errors need it

        has = ", ".join(names) or "no classes or names at all"
        advice = f"; {_REMEDIES[name]}" if name in _REMEDIES else ""
        if not advice and (close := difflib.get_close_matches(name, names, 1)):
            advice = f" (did you mean {close[0]}?)"
        raise SourceError(f"{filename} has no class {name}{advice}; at its top level it has {has}")


def _with_defaults(step: StepSpec, names: Sequence[str], filename: str) -> StepSpec:
    defaults = {field: name for field, name in DEFAULTS.items() if name in names}
    if not step.mapper and "mapper" not in defaults and "mapper" in names:
        defaults = {field: name for field, name in FUNCTIONS.items() if name in names} | defaults
    chosen: dict[str, Any] = {"mapper": step.mapper or defaults.get("mapper", DEFAULTS["mapper"])}
    if step.reducers == 0:
        chosen |= dict.fromkeys(("reducer", "combiner", *_PARTITIONING))
    else:
        chosen["reducer"] = step.reducer or defaults.get("reducer", DEFAULTS["reducer"])
        chosen["combiner"] = step.combiner or defaults.get("combiner")
        if not (step.total_order or step.partitioner or step.do_hash):
            partitioning = {name: defaults[name] for name in _PARTITIONING if name in defaults}
            if len(partitioning) > 1:
                both = " and ".join(partitioning.values())
                raise SourceError(
                    f"{filename} has {both}, which both choose the partition of a key: keep one"
                )
            chosen |= partitioning
    return msgspec.structs.replace(step, **chosen)


def parsed(source: bytes) -> ast.Module:
    """Parse a source file thread-safely. Invalid source raises SyntaxError or ValueError."""
    with _parsing:
        return ast.parse(source)


def names_in(source: bytes, filename: str) -> list[str]:
    """Return a file's top-level names, with "*" for `import *`, or raise `SourceError`."""
    if b"\0" in source:
        reason = "it contains zero bytes, like text in UTF-16; save it as UTF-8"
        raise SourceError(f"{filename} is not Python source: {reason}")
    try:
        tree = parsed(source)
        compile(source, filename, "exec", dont_inherit=True)
    except SyntaxError as error:
        raise SourceError(f"{filename}, line {error.lineno}: {error.msg}") from None
    except ValueError as error:
        raise SourceError(f"{filename} is not Python source: {error}") from None
    names: dict[str, None] = {}
    for statement in tree.body:
        names.update(dict.fromkeys(_bound(statement)))
    return list(names)


def _bound(statement: ast.AST) -> list[str]:
    """Return the names that a statement binds, including inside `if` and `try`."""
    if isinstance(statement, ast.ClassDef | ast.FunctionDef | ast.AsyncFunctionDef):
        return [statement.name]
    if isinstance(statement, ast.Import | ast.ImportFrom):
        return [alias.asname or alias.name.split(".")[0] for alias in statement.names]
    if isinstance(statement, ast.Name):
        return [statement.id] if isinstance(statement.ctx, ast.Store) else []
    return [name for child in ast.iter_child_nodes(statement) for name in _bound(child)]
