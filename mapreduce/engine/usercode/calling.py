"""Calls user code: mappers with batches of records, reducers with groups of values.

This module does not use the store. Its functions return lazy iterators of pairs: user code runs
while they are read. For speed, records and pairs pass through iterators written in C, so the only
Python code that runs for each record is the user's own. The context of an error is therefore found
after the error (`error_context`).
"""

import functools
import inspect
import itertools
import operator
from collections import Counter
from collections.abc import Callable, Collection, Generator, Iterable, Iterator
from typing import Any, TypeGuard

from mapreduce.api import (
    MAP_METHODS,
    REDUCE_METHODS,
    Context,
    Mapper,
    Pair,
    Reducer,
    TaskObject,
    check_methods,
    method_of,
)
from mapreduce.data.columnar.stream import TableStream
from mapreduce.data.formats import Batch
from mapreduce.data.formats.wanted import Wanted
from mapreduce.data.once import Once
from mapreduce.engine.shuffle.columns import Results
from mapreduce.engine.shuffle.pieces import Group
from mapreduce.engine.usercode.error_context import during, shown, where_in_batch, where_in_group
from mapreduce.engine.usercode.held_values import CombinerWithCleanup
from mapreduce.engine.usercode.method_checks import (
    ARGUMENTS,
    check_has_run,
    check_hooks,
    check_setup,
    check_takes,
    is_generator,
)
from mapreduce.engine.usercode.stop_iteration import SAFE_TYPES, guarded
from mapreduce.errors import (
    BadPair,
    NotAPair,
    is_pair,
    stopped,
)

_NO_PAIRS: tuple[Pair, ...] = ()
BATCHES_PER_CALL = 4
"""How many input batches, each about 1 MiB of text, are passed to one call of `map_batch`."""


class OwnFactory:
    """A factory for a built-in mapper that was compiled for a format before its input was known."""

    only_for_warnings: tuple[str, ...] = ()
    """The names of the attributes that can't affect a task's output."""
    __signature__ = inspect.Signature()  # Inspecting `__call__` would slow down every task.

    def for_pairs(self) -> Callable[[], Any]:
        """Return a factory for input that consists of key-value pairs and has no file format."""
        raise NotImplementedError


class OwnMethod:
    """A `map_all` or `reduce_all` method that this package generates, as for a `Dataset`.

    It iterates over its input only once, so the input needs no `Once` guard. It may offer
    variants that accept input in a cheaper form.
    """

    __signature__ = inspect.signature(lambda items: items)
    of_values: Callable[[Iterator[Any]], Iterable[Pair]] | None = None
    """An optional variant of `map_all` that takes only the records' values."""
    of_pairs: Callable[[Iterator[Pair]], Iterable[Pair]] | None = None
    """An optional variant of `reduce_all` that takes sorted pairs instead of groups."""
    wanted = Wanted()
    """The parts of the input that the method needs. With `as_tables` it takes a `TableStream`."""
    wanted_for_keys = Wanted()
    """The parts of the input that the method needs if only its output keys are used."""
    converted: Collection[str] = ()
    """The fields whose types are declared or inferred."""
    csv_refusal = ""
    """If set, why no CSV types were inferred. The task then fails if it reads a CSV row."""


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
    """Call a mapper for the records of `batches`. Returns all that it yields, returns or emits.

    `map_all` is called once, `map_batch` once for every `BATCHES_PER_CALL` batches, `map_table`
    once for each batch, which is a `TableBatch`, and `map` once for each record. `map_tables` is
    `map_all` with tables instead of records; only `Dataset` uses it.
    """
    name = check_methods(mapper, Mapper)
    context: Context = mapper.context
    method = getattr(mapper, name)
    check_takes(method, *ARGUMENTS[name])
    current: list[Batch] = []
    context._engine.where = functools.partial(where_in_batch, method, context, current)
    _set_up(mapper)

    of_values = method.of_values if isinstance(method, OwnMethod) else None
    records = "values" if of_values else "pairs"
    content = operator.attrgetter("table" if maps_tables(mapper) else records)

    def each_batch() -> Iterator[Any]:
        for batch in batches:
            current[:] = [batch]
            yield content(batch)
            _check_yielded(method, context)
        current.clear()

    call = _wrap_method(of_values or method, context)
    each = each_batch()
    flat = itertools.chain.from_iterable
    results: Iterator[Iterable[Pair]]
    match name:
        case "map_all" | "map_tables":
            returned = call(_chain_records(each, method, context) if name == "map_all" else each)
            if _is_whole_output(returned, mapper):
                return returned
            results = iter((returned,))
        case "map_batch":
            results = map(call, _join_batches(each, context))
        case "map_table":
            results = map(call, each)
        case _ if getattr(method, "__func__", None) is Mapper.map:
            results = each  # the default `map` returns each record unchanged
        case _:
            results = itertools.starmap(call, flat(each))
    results = itertools.chain((take_emitted(context),), results, (_clean_up(mapper),))
    return Results(results) if name == "map_table" else flat(results)


def _chain_records(batches: Iterator[Any], method: Any, context: Context) -> Iterator[Any]:
    if not isinstance(method, OwnMethod):
        return Once.from_iterable(batches)
    if method.wanted.as_tables:
        return TableStream(batches, context)
    return itertools.chain.from_iterable(batches)


def own_method(mapper: Any) -> OwnMethod | None:
    """Return the mapper's map method if it is an `OwnMethod`, and otherwise None."""
    method = getattr(mapper, method_of(mapper, MAP_METHODS), None)
    return method if isinstance(method, OwnMethod) else None


def maps_tables(mapper: Any) -> bool:
    """Return whether a mapper class or object receives its input as Arrow tables."""
    return method_of(mapper, MAP_METHODS) in ("map_table", "map_tables")


def _is_whole_output(returned: Iterable[Pair], user: Any) -> TypeGuard[Iterator[Pair]]:
    """Return whether a `Dataset`'s tables or lines can be passed straight to the output."""
    return isinstance(returned, Results | TableStream) and _is_idle(user.cleanup)


def _join_batches(batches: Iterator[Iterator[Pair]], context: Context) -> Iterator[Iterator[Pair]]:
    """Join up to `BATCHES_PER_CALL` batches of the same file into one, lazily.

    A mapper that aggregates each batch, such as a word count, then emits fewer pairs in total.
    """
    read_ahead: list[tuple[str, Iterator[Pair]]] = []

    def joined(first: Iterator[Pair], path: str) -> Iterator[Iterator[Pair]]:
        yield first
        for batch in itertools.islice(batches, BATCHES_PER_CALL - 1):
            if context.input != path:
                read_ahead.append((context.input, batch))
                break
            yield batch
        context.input = path  # The reader may have moved on, but the mapper's call has not ended.

    for batch in batches:
        read_ahead.append((context.input, batch))
        while read_ahead:
            context.input, first = read_ahead.pop(0)
            yield Once.from_iterable(joined(first, context.input))


def returns_values(reducer: Any) -> bool:
    """Return whether a reducer uses the default `reduce`, which passes its values through."""
    method = getattr(reducer, method_of(reducer, REDUCE_METHODS))
    return getattr(method, "__func__", None) is Reducer.reduce


def takes_pairs(reducer: Any) -> bool:
    """Return whether a reducer needs its pairs only sorted, and not grouped."""
    method = getattr(reducer, method_of(reducer, REDUCE_METHODS))
    return returns_values(reducer) or (isinstance(method, OwnMethod) and bool(method.of_pairs))


def reduces_tables(reducer: Any) -> bool:
    """Return whether a reducer takes a `TableStream` instead of groups."""
    method = getattr(reducer, method_of(reducer, REDUCE_METHODS))
    return isinstance(method, OwnMethod) and method.wanted.as_tables


def reduce_pairs(reducer: Any, groups: Iterable[Group], counters: Counter[str]) -> Iterator[Pair]:
    """Call a reducer for `groups`. Returns all pairs that it yields, returns or emits."""
    name = check_methods(reducer, Reducer)
    context: Context = reducer.context
    method = getattr(reducer, name)
    check_takes(method, *ARGUMENTS[name])
    current: list[Any] = []
    context._engine.where = functools.partial(where_in_group, method, current)
    _set_up(reducer)
    is_default = returns_values(reducer)
    is_own = isinstance(method, OwnMethod)

    def each_group() -> Generator[Group, None, None]:
        count = 0
        try:
            for group in groups:
                current[:] = key, values = group
                count += 1
                yield group if is_default or is_own else (key, Once(values))
        finally:
            counters["reduce_input_groups"] += count
        current.clear()
        _check_yielded(method, context)

    from mapreduce.engine.shuffle.pairs.grouping import SortedGroups  # only tasks need it

    call = _wrap_method(method, context)
    each = each_group()
    results: Iterable[Iterable[Pair]]
    if is_default and isinstance(groups, SortedGroups):
        results = groups.pairs(counters)
    elif name == "reduce_all":
        if isinstance(groups, TableStream):
            context._engine.where = lambda _: where_in_group(method, current, with_record=False)
            returned = call(groups)
        elif is_own and method.of_pairs and isinstance(groups, SortedGroups):
            context._engine.where = lambda _: where_in_group(method, current, with_record=False)
            pairs = itertools.chain.from_iterable(groups.pairs(counters))
            returned = _wrap_method(method.of_pairs, context)(pairs)
        else:
            returned = call(each if is_own else Once(each))
        results = [returned]
        if _is_whole_output(returned, reducer):
            return returned
    else:
        results = itertools.starmap(method if is_default else call, each)
    after = _close_groups(each), _clean_up(reducer)
    return itertools.chain.from_iterable(itertools.chain((take_emitted(context),), results, after))


def _close_groups(groups: Generator[Group, None, None]) -> Iterator[Pair]:
    """Close the groups, as `reduce_all` may not have read all of them. Yields nothing."""
    groups.close()
    yield from ()


def set_up_combiner(reducer: Any) -> Callable[[Any, Iterator[Any]], Iterable[Pair]]:
    """Call a combiner's `setup`. Returns its `reduce`, wrapped to always return an iterable."""
    check_methods(reducer, Reducer)
    _set_up(reducer)
    check_takes(reducer.reduce, *ARGUMENTS["reduce"])
    reduce = _wrap_method(reducer.reduce, reducer.context)
    if _is_idle(reducer.cleanup):
        return reduce
    clean_up = functools.partial(_clean_up, reducer)
    return CombinerWithCleanup(reduce, clean_up, reducer.context)


def check_pair(value: Any) -> Pair:
    """Return a value from user code as a pair. Raises `NotAPair` if it is not one."""
    if not is_pair(value):
        raise NotAPair(value)
    return value[0], value[1]


# Results of methods ------------------------------------------------------------------------------


def _wrap_method(
    method: Callable[..., Iterable[Pair] | None], context: Context
) -> Callable[..., Iterable[Pair]]:
    """Wrap a user's method to always return an iterable, of the emitted and the returned pairs."""
    if is_generator(method):
        return method  # type: ignore[return-value]  # a generator is an iterable
    emitted = context._engine.emitted

    def call(*arguments: Any) -> Iterable[Pair]:
        try:
            pairs = method(*arguments)
        except StopIteration as error:
            raise stopped(error) from None
        if pairs is None:
            pairs = _NO_PAIRS
        elif type(pairs) not in SAFE_TYPES:
            if not hasattr(pairs, "__iter__"):
                check_has_run(method, pairs)
            pairs = as_pairs(pairs)
        if emitted:
            pairs = itertools.chain(take_emitted(context), pairs)
        return pairs

    call.__wrapped__ = method  # type: ignore[attr-defined]  # for the method's name in errors
    return call


def as_pairs(returned: Any) -> Iterable[Pair]:
    """Convert a method's result (an iterable, a table or None) to pairs. Raises `BadPair`."""
    if returned is None:
        return _NO_PAIRS
    if hasattr(returned, "__iter__") and not _is_table(returned):
        return guarded(returned)
    return _table_to_pairs(returned)


def _is_table(returned: Any) -> bool:
    """Return whether a value is an Arrow table or record batch, or a pandas or Polars frame."""
    return hasattr(returned, "__arrow_c_stream__") and hasattr(returned, "columns")


def _table_to_pairs(returned: Any) -> Iterable[Pair]:
    """Convert a table to pairs. Raises `BadPair` for any other object."""
    if not _is_table(returned):
        raise BadPair(f"{shown(returned)} is not a list of pairs: return pairs, or None")
    from mapreduce.data.formats.arrow.copies import copy_of  # these need pyarrow
    from mapreduce.data.formats.arrow.tables import TablePairs

    return TablePairs(copy_of(TablePairs(returned).rows))


def take_emitted(context: Context) -> list[Pair]:
    """Remove and return the pairs that were emitted so far."""
    emitted = context._engine.emitted.copy()
    del context._engine.emitted[: len(emitted)]  # a thread may have emitted more meanwhile
    return emitted


def _check_yielded(method: Callable[..., Any], context: Context) -> None:
    """Raise `BadPair` if a generator method has also emitted pairs: the order would be unclear."""
    if (emitted := context._engine.emitted) and is_generator(method):
        raise BadPair(
            f"the pair {shown(emitted[0])} was emitted by a method that also has a yield: "
            "use either yield key, value or emit for all its pairs"
        )._late()


def _set_up(user: Any) -> None:
    check_hooks(user)
    if _is_idle(user.setup):
        return
    check_setup(user.setup)
    with during(user.setup, user.context):
        check_has_run(user.setup, user.setup())


def _clean_up(user: Any) -> Iterator[Pair]:
    """Call `cleanup`. Yields its pairs, and those emitted after the last record or group."""
    yield from take_emitted(user.context)
    if _is_idle(user.cleanup):
        return
    with during(user.cleanup, user.context):
        yield from _wrap_method(user.cleanup, user.context)()
    yield from take_emitted(user.context)


def _is_idle(method: Any) -> bool:
    """Return whether `method` is the inherited `setup` or `cleanup`, which does nothing."""
    return getattr(method, "__func__", None) in (TaskObject.setup, TaskObject.cleanup)
