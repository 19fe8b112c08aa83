"""Calls user code: mappers with batches of records, reducers with groups of values.

This module does not use the store. Its functions return lazy iterators of pairs: user code runs
while they are read. For speed, records and pairs pass through iterators written in C, so the only
Python code that runs for each record is the user's own. The context of an error is therefore found
after the error (`with_error_context`).
"""

import contextlib
import functools
import inspect
import itertools
import operator
from collections import Counter
from collections.abc import Callable, Generator, Iterable, Iterator
from typing import Any, TypeGuard

from dynamo.errors import DynamoError
from mapreduce.api import (
    MAP_METHODS,
    REDUCE_METHODS,
    Context,
    Mapper,
    Pair,
    PartitionReducer,
    Reducer,
    TaskObject,
    check_methods,
    method_of,
)
from mapreduce.data.formats import Batch, TableBatch
from mapreduce.data.once import Once
from mapreduce.data.shuffle import Group, Results, SortedGroups
from mapreduce.errors import (
    NO_MODULE,
    BadPair,
    JobError,
    NotAPair,
    is_pair,
    is_placed,
    place_of,
    stopped,
)
from mapreduce.usercode.awaiting import is_async
from mapreduce.usercode.returned import SAFE_TYPES, guarded

_NO_PAIRS: tuple[Pair, ...] = ()
BATCHES_PER_CALL = 4
"""How many batches, of 1 MiB of text each, one call of `map_batch` gets."""
_SHOWN_CHARACTERS = 120
_ARGUMENTS = {
    "map": ("a key", "a value"),
    "map_batch": ("the records",),
    "map_all": ("the records",),
    "map_table": ("a table",),
    "map_tables": ("the tables",),
    "reduce": ("a key", "its values"),
    "reduce_all": ("the groups",),
}
"""Method -> descriptions of its arguments, for errors."""


def instantiate(make: Callable[[], Any], context: Context) -> Any:
    """Create the user's mapper or reducer for one task."""
    check_takes(make)
    try:
        user = make()
    except StopIteration as error:
        raise stopped(error) from None
    user.context = context
    return user


def map_pairs(mapper: Any, batches: Iterable[Batch]) -> Iterator[Pair]:
    """All pairs that a mapper yields, returns or emits for the records of `batches`.

    `map_all` is called once, `map_batch` once for every `BATCHES_PER_CALL` batches, `map_table`
    once for each batch, which is a `TableBatch`, and `map` once for each record. `map_tables` is
    `map_all` with tables instead of records; only `Dataset` uses it.
    """
    name = check_methods(mapper, Mapper)
    context: Context = mapper.context
    method = getattr(mapper, name)
    check_takes(method, *_ARGUMENTS[name])
    current: list[Batch] = []
    context.where = functools.partial(_where_in_batch, method, context, current)
    _set_up(mapper)

    content = operator.attrgetter("table" if maps_tables(mapper) else "pairs")

    def each_batch() -> Iterator[Any]:
        for batch in batches:
            current[:] = [batch]
            yield content(batch)
            _check_yielded(method, context)
        current.clear()

    call = _as_iterable_method(method, context)
    each, flat = each_batch(), itertools.chain.from_iterable
    results: Iterator[Iterable[Pair]]
    match name:
        case "map_all" | "map_tables":
            returned = call(Once.from_iterable(each) if name == "map_all" else each)
            if _is_whole_output(returned, mapper):
                return returned
            results = iter((returned,))
        case "map_batch":
            results = map(call, _joined(each))
        case "map_table":
            results = map(call, each)
        case _ if getattr(method, "__func__", None) is Mapper.map:
            results = each  # the default `map` returns each record unchanged
        case _:
            results = itertools.starmap(call, flat(each))
    results = itertools.chain((drained(context),), results, (_end(mapper),))
    return Results(results) if name == "map_table" else flat(results)


def maps_tables(mapper: Any) -> bool:
    """True if a mapper, a class or an object, gets its input as tables."""
    return method_of(mapper, MAP_METHODS) in ("map_table", "map_tables")


def _is_whole_output(returned: Iterable[Pair], user: Any) -> TypeGuard[Results]:
    """True for the tables or lines of a `Dataset`, which the output takes as they are."""
    return isinstance(returned, Results) and _is_idle(user.cleanup)


def _joined(batches: Iterator[Iterator[Pair]]) -> Iterator[Iterator[Pair]]:
    """Join several batches into one, lazily. A mapper that combines the records of a batch, such as
    by counting words, returns fewer pairs for a larger batch."""
    for batch in batches:
        more = itertools.islice(batches, BATCHES_PER_CALL - 1)
        yield Once(batch, itertools.chain.from_iterable(more))


def returns_values(reducer: Any) -> bool:
    """True if a reducer returns its values unchanged, with the `reduce` of the base class."""
    method = getattr(reducer, method_of(reducer, REDUCE_METHODS))
    return getattr(method, "__func__", None) is Reducer.reduce


def reduce_pairs(reducer: Any, groups: Iterable[Group], counters: Counter[str]) -> Iterator[Pair]:
    """All pairs that a reducer yields, returns or emits for `groups`."""
    name = check_methods(reducer, Reducer)
    context: Context = reducer.context
    method = getattr(reducer, name)
    check_takes(method, *_ARGUMENTS[name])
    current: list[Any] = []
    context.where = functools.partial(_where_in_group, method, current)
    _set_up(reducer)
    is_default = returns_values(reducer)

    def each_group() -> Generator[Group, None, None]:
        count = 0
        try:
            for group in groups:
                current[:] = key, values = group
                count += 1
                yield group if is_default else (key, Once(values))
        finally:
            counters["reduce_input_groups"] += count
        current.clear()
        _check_yielded(method, context)

    call, each = _as_iterable_method(method, context), each_group()
    results: Iterable[Iterable[Pair]]
    if is_default and isinstance(groups, SortedGroups):
        results = groups.pairs(counters)
    elif name == "reduce_all":
        results = [returned := call(Once(each))]
        if _is_whole_output(returned, reducer):
            return returned
    else:
        results = itertools.starmap(method if is_default else call, each)
    after = _closed(each), _end(reducer)
    return itertools.chain.from_iterable(itertools.chain((drained(context),), results, after))


def _closed(groups: Generator[Group, None, None]) -> Iterator[Pair]:
    """Close the groups, as `reduce_all` may not have read all of them. Yields nothing."""
    groups.close()
    yield from ()


def reduce_method(reducer: Any) -> Callable[[Any, Iterator[Any]], Iterable[Pair]]:
    """The `reduce` method of a combiner, wrapped to always return an iterable. Calls `setup`."""
    check_methods(reducer, Reducer)
    _set_up(reducer)
    check_takes(reducer.reduce, *_ARGUMENTS["reduce"])
    return _as_iterable_method(reducer.reduce, reducer.context)


def checked(value: Any) -> Pair:
    """Return a value from user code as a pair. Raises `NotAPair` if it is not one."""
    if not is_pair(value):
        raise NotAPair(value)
    return value[0], value[1]


# Results of methods ------------------------------------------------------------------------------


def _as_iterable_method(
    method: Callable[..., Iterable[Pair] | None], context: Context
) -> Callable[..., Iterable[Pair]]:
    """Wrap a user's method to always return an iterable, of the emitted and the returned pairs."""
    if _is_generator(method):
        return method  # type: ignore[return-value]  # a generator is an iterable
    emitted = context.emitted

    def call(*arguments: Any) -> Iterable[Pair]:
        try:
            pairs = method(*arguments)
        except StopIteration as error:
            raise stopped(error) from None
        if pairs is None:
            pairs = _NO_PAIRS
        elif type(pairs) not in SAFE_TYPES:
            if not hasattr(pairs, "__iter__"):
                _check_has_run(method, pairs)
            pairs = as_pairs(pairs)
        if emitted:
            pairs = itertools.chain(drained(context), pairs)
        return pairs

    call.__wrapped__ = method  # type: ignore[attr-defined]  # for the method's name in errors
    return call


def as_pairs(returned: Any) -> Iterable[Pair]:
    """The pairs that a method has returned: as an iterable, a table or None. Raises `BadPair`."""
    if returned is None:
        return _NO_PAIRS
    if hasattr(returned, "__iter__") and not _is_table(returned):
        return guarded(returned)
    return _of_table(returned)


def _is_table(returned: Any) -> bool:
    """True for a table or a record batch of pyarrow, and a data frame of pandas or Polars."""
    return hasattr(returned, "__arrow_c_stream__") and hasattr(returned, "columns")


def _of_table(returned: Any) -> Iterable[Pair]:
    """The pairs of a table. Raises `BadPair` for any other object."""
    if not _is_table(returned):
        raise BadPair(f"{shown(returned)} is not a list of pairs: return pairs, or None")
    from mapreduce.data.formats.tables import TablePairs

    return TablePairs(returned)


def drained(context: Context) -> list[Pair]:
    """Take the pairs that were emitted so far."""
    emitted = context.emitted.copy()
    del context.emitted[: len(emitted)]  # a thread may have emitted more meanwhile
    return emitted


def _check_yielded(method: Callable[..., Any], context: Context) -> None:
    """Raise `BadPair` if a generator method has also emitted pairs: the order would be unclear."""
    if context.emitted and _is_generator(method):
        raise BadPair(
            f"the pair {shown(context.emitted[0])} was emitted by a method that also has a yield: "
            "use either yield key, value or emit for all its pairs"
        ).late()


def _set_up(user: Any) -> None:
    _check_hooks(user)
    if _is_idle(user.setup):
        return
    check_setup(user.setup)
    with _during(user.setup, user.context):
        _check_has_run(user.setup, user.setup())


def check_setup(setup: Callable[..., Any]) -> None:
    if _is_generator(setup) or inspect.isasyncgenfunction(setup):
        raise JobError(
            f"{place_of(setup)} has a yield, so calling it runs nothing: setup can't return "
            "pairs, only the other methods can"
        )


def _check_hooks(user: Any) -> None:
    """Raise `JobError` if `setup` or `cleanup` of a class or an object is async."""
    for method in (user.setup, user.cleanup):
        _check_not_async(method)


def _check_not_async(method: Callable[..., Any]) -> None:
    if is_async(method):
        raise JobError(
            f"{place_of(method)} is async, but only a mapper's map, map_batch or map_table can be, "
            "and then its setup and cleanup: use a plain def, and call asyncio.run(...) in it"
        )


def _check_has_run(method: Callable[..., Any], returned: object) -> None:
    """Raise `JobError` for the result of an async method, which a decorator may have hidden."""
    if inspect.iscoroutine(returned):
        returned.close()  # or Python warns that it was never awaited
    if inspect.iscoroutine(returned) or inspect.isasyncgen(returned):
        raise JobError(
            f"{place_of(method)} is async behind a plain function, so nothing awaits it: in a "
            "mapper's map, make that function async too; elsewhere call asyncio.run(...) in it"
        )


def check_class(kind: type, base: type[Mapper] | type[Reducer]) -> None:
    """Raise `JobError` for a class that is not a mapper or reducer, whose constructor needs
    arguments, or whose methods are wrongly async or have the wrong parameters."""
    name = check_methods(kind, base)
    check_takes(kind)
    method = as_of_object(kind, name)
    if base is Mapper and is_async(method):
        check_async_mapper(name, method)
        return
    _check_hooks(kind)
    check_takes(method, *_ARGUMENTS[name])
    if issubclass(kind, PartitionReducer):
        check_takes(as_of_object(kind, "reduce"), "a piece")
        _check_not_async(kind.output)


def check_async_mapper(name: str, method: Callable[..., Any]) -> None:
    """Raise `JobError` if the async method `name` of a mapper can't be called."""
    if name == "map_all":  # it is called once, so nothing would run at the same time
        _check_not_async(method)
    _check_parameters(method, *_ARGUMENTS[name])


def as_of_object(kind: type, name: str) -> Callable[..., Any]:
    """A method of a class, bound as if to an instance, without creating one."""
    raw = inspect.getattr_static(kind, name)
    method: Callable[..., Any] = getattr(kind, name)
    return raw.__get__(object(), kind) if inspect.isfunction(raw) else method


def check_takes(method: Callable[..., Any], *arguments: str) -> None:
    """Raise `JobError` if `method` is async, or can't be called with the described arguments.
    Without this check the call would fail in C code, and the error would not name user code."""
    _check_not_async(method)
    _check_parameters(method, *arguments)


def _check_parameters(method: Callable[..., Any], *arguments: str) -> None:
    if _plainly_takes(method, len(arguments)):
        return
    try:
        signature = inspect.signature(method)
    except ValueError:
        return  # a built-in without a signature
    try:
        signature.bind(*arguments)
    except TypeError as error:
        what = " and ".join(arguments) or "no arguments"
        remedy = "" if arguments else "; use a class whose constructor needs none"
        raise JobError(
            f"{place_of(method)} is called with {what}, and it takes {signature}: {error}{remedy}"
        ) from None


def _plainly_takes(method: Callable[..., Any], count: int) -> bool:
    """True if `method` certainly takes `count` arguments, without computing its signature, which
    would take longer than the rest of a small task. False if that is not clear."""
    if isinstance(method, type):
        own = ("__init__", "__new__")
        is_bare = all(getattr(method, name) is getattr(object, name) for name in own)
        return is_bare and type(method) is type and count == 0
    function = getattr(method, "__func__", method)
    code = getattr(function, "__code__", None)
    if code is None or code.co_kwonlyargcount:
        return False
    count += function is not method  # `self`
    defaults = getattr(function, "__defaults__", None) or ()
    return bool(code.co_argcount - len(defaults) <= count <= code.co_argcount)


def _end(user: Any) -> Iterator[Pair]:
    """The pairs of `cleanup`, and those emitted after the last record or group."""
    yield from drained(user.context)
    if _is_idle(user.cleanup):
        return
    with _during(user.cleanup, user.context):
        yield from _as_iterable_method(user.cleanup, user.context)()
    yield from drained(user.context)


def _is_generator(method: Any) -> bool:
    """The same as `inspect.isgeneratorfunction`, but five times as fast."""
    code = getattr(method, "__code__", None)
    if code is None:
        return inspect.isgeneratorfunction(method)
    return bool(code.co_flags & inspect.CO_GENERATOR)


def _is_idle(method: Any) -> bool:
    """True for an inherited method that does nothing."""
    return getattr(method, "__func__", None) in (TaskObject.setup, TaskObject.cleanup)


# Error context -----------------------------------------------------------------------------------


@contextlib.contextmanager
def _during(method: Callable[..., Any], context: Context) -> Iterator[None]:
    """Name `method` in errors, for methods that are called without a record."""
    where, context.where = context.where, lambda _: f"in {place_of(method)}"
    try:
        yield
    except StopIteration as error:
        raise stopped(error) from None
    context.where = where


@contextlib.contextmanager
def with_error_context(
    context: Context, locate: Callable[[BadPair], str] | None = None
) -> Iterator[None]:
    """Add to errors where they come from: the user's method with its file and line, the input and
    the record. Errors of user code get it as a note and are otherwise unchanged.

    `locate` finds the record of a bad pair that was detected after its record, or returns "".
    """
    try:
        yield
    except BadPair as error:
        if context.where is not None:
            location = "" if error.is_current or locate is None else locate(error)
            error.args = (f"{error}\n  {location or context.where(error.is_current)}",)
        raise
    except Exception as error:
        if isinstance(error, StopIteration):
            error = stopped(error)
        # Methods of `Context` raise plain `JobError`s, which come from user code too.
        is_users = type(error) is JobError or not isinstance(error, DynamoError)
        if context.where is not None and is_users and not is_placed(error):
            error.add_note(context.where(True))
        if isinstance(error, ImportError):
            error.add_note(NO_MODULE)
        raise error


def _where_in_batch(
    method: Callable[..., Any], context: Context, current: list[Batch], with_record: bool
) -> str:
    if not with_record:
        return f"in {place_of(method)}" + (f", over {context.input!r}" if context.input else "")
    of = f" of {context.input!r}" if context.input else ""
    if current and isinstance(current[0], TableBatch):
        first = next(iter(current[0].keys()), None)
        return f"in {place_of(method)}, at the {current[0].size:,} records from {first} on{of}"
    record = current[0].current() if current else None
    if record is None:
        return _outside(method)
    key, value = record
    return f"in {place_of(method)}, at the record ({shown(key)}, {shown(value)}){of}"


def _where_in_group(method: Callable[..., Any], current: list[Any], with_record: bool) -> str:
    if not with_record:
        return f"in {place_of(method)}"
    if not current:
        return _outside(method)
    return f"in {place_of(method)}, at the key {shown(current[0])}"


def _outside(method: Callable[..., Any]) -> str:
    method = getattr(method, "__wrapped__", method)
    code = getattr(method, "__code__", None)
    owner = getattr(method, "__self__", None)
    kind = type(owner).__qualname__ if owner else method.__qualname__.rpartition(".")[0]
    where = f" ({code.co_filename})" if code else ""
    return f"in {kind}{where}, before its first record or after its last"


def shown(value: Any) -> str:
    """The `repr` of a value, shortened."""
    text = repr(value[: 2 * _SHOWN_CHARACTERS] if isinstance(value, str | bytes) else value)
    return text if len(text) <= _SHOWN_CHARACTERS else f"{text[:_SHOWN_CHARACTERS]}..."
