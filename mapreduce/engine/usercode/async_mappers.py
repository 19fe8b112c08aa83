"""Calls mappers whose method is `async def`, for several records at a time.

The output is that of the same mapper without `async`: each call collects its pairs, and the task
takes them in the order of the records.

If a job can't tell in advance that its mapper is async, the input is divided as for an ordinary
mapper, and backup attempts stay on until the first async task finishes. If the step also has an
ordinary mapper, whose tasks finish first, an async task looks slow and can get a backup attempt.

That happens if a factory function returns the mapper, or if a job file imports the mapper and has
no variable `job`. Setting `concurrency` marks such a mapper as async.
"""

import dataclasses
import functools
import inspect
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextvars import ContextVar
from typing import Any

from mapreduce.api import MAP_METHODS, Context, Mapper, Pair, check_methods, method_of
from mapreduce.data.formats import Batch, TableBatch
from mapreduce.data.once import Once
from mapreduce.engine.plan.options import CONCURRENCY
from mapreduce.engine.shuffle.columns import Results
from mapreduce.engine.usercode import awaiting, calling, error_context, functions, method_checks
from mapreduce.engine.usercode.shipping.source_check import not_async
from mapreduce.errors import is_placed, place_of
from mapreduce.values.snapshots import snapshot


def is_async(mapper: Any) -> bool:
    """Return whether a mapper function, class or object maps with `async def`.

    A factory function is not called, so the mapper that it would return is not examined.
    """
    while isinstance(mapper, functools.partial):
        mapper = mapper.func
    method = getattr(mapper, method_of(mapper, MAP_METHODS), mapper)
    return awaiting.is_async(method)


def concurrency_of(mappers: Sequence[Any], requested: int) -> int:
    """Return a step's concurrency, which defaults to `CONCURRENCY` if a mapper is async.

    Raise `JobError` if a concurrency was requested although no mapper can use it.
    """
    if any(map(is_async, mappers)):
        return requested or CONCURRENCY
    if requested and mappers and all(map(_is_plain, mappers)):
        raise not_async(requested)
    return requested


def _is_plain(mapper: Any) -> bool:
    """Return whether a mapper that does not look async is certain to await nothing.

    A factory function may return an async mapper, and `map_all` may use `awaiting` itself.
    """
    if isinstance(mapper, type):
        return method_of(mapper, MAP_METHODS) != "map_all"
    return mapper is None or functions.required_parameters(mapper) > 0


def map_pairs(mapper: Any, batches: Iterable[Batch], concurrency: int) -> Iterator[Pair]:
    """Run an async mapper over `batches`, and return its pairs in input order.

    `map` is called per record, and `map_batch` or `map_table` per batch. `setup` and `cleanup`
    may be async too. A `concurrency` of 0 selects the default; it occurs if the mapper was not
    known to be async when the job was submitted.
    """
    name = check_methods(mapper, Mapper)
    method_checks.check_async_mapper(name, getattr(mapper, name))
    mapper.context._engine.is_async = True
    results = _Task(mapper, name, concurrency or CONCURRENCY).results(batches)
    return (
        Results(results) if name == "map_table" else (pair for pairs in results for pair in pairs)
    )


@dataclasses.dataclass
class _Call:
    """One call of a user's method, and what it has produced."""

    method: Callable[..., Any]
    arguments: tuple[Any, ...] = ()
    input: str = ""
    batch: Batch | None = None
    """The input batch of a `map_batch` or `map_table` call."""
    pairs: list[Any] = dataclasses.field(default_factory=list)
    """The pairs that the call has emitted or yielded."""
    returned: Iterable[Pair] = ()
    named: list[tuple[str, Any, Any]] = dataclasses.field(default_factory=list)
    """The pairs emitted to named outputs, as (output name, key, value)."""
    is_over: bool = False

    def where(self, with_record: bool = True) -> str:
        """Describe the method and its input for an error message."""
        place = place_of(self.method)
        of = f" of {self.input!r}" if self.input else ""
        if not self.arguments:
            return f"in {place}"
        if not with_record:
            return f"in {place}" + (f", over {self.input!r}" if self.input else "")
        if self.batch is not None:
            return f"in {place}, at a batch of {self.batch.size:,} records{of}"
        return (
            f"in {place}, at the record ({', '.join(map(error_context.shown, self.arguments))}){of}"
        )


_current_call: ContextVar[_Call] = ContextVar("call")


class _CallContext:
    """The task's context, except that `input` and `emit` belong to the call that uses them."""

    def __init__(self, context: Context) -> None:
        vars(self)["_context"] = context

    @property
    def input(self) -> str:
        call = _current_call.get(None)
        return call.input if call else self._context.input

    def emit(self, key: Any, value: Any, *, to: str = "") -> None:
        if (call := _current_call.get(None)) is None or call.is_over:
            # The caller is a thread or a background task, so no running call can take the pair.
            self._context.emit(key, value, to=to)
        elif to:
            call.named.append((to, snapshot(key), snapshot(value)))
        else:
            call.pairs.append(snapshot((key, value)))

    def __getattr__(self, name: str) -> Any:
        return getattr(self._context, name)

    def __setattr__(self, name: str, value: Any) -> None:
        setattr(self._context, name, value)

    def __reduce__(self) -> Any:
        return self._context.__reduce__()


class _Task:
    """Runs the calls of one async mapper object during a map task."""

    def __init__(self, mapper: Any, name: str, concurrency: int) -> None:
        self._mapper = mapper
        self._name = name
        self._concurrency = concurrency
        self._context: Context = mapper.context
        mapper.context = _CallContext(self._context)

    def results(self, batches: Iterable[Batch]) -> Iterator[Iterable[Pair]]:
        """Yield each call's pairs. `setup` and `cleanup` do not overlap with other calls."""
        method_checks.check_setup(self._mapper.setup)
        yield from self._results([_Call(self._mapper.setup, input=self._context.input)])
        yield from self._results(self._calls(batches))
        yield from self._results([_Call(self._mapper.cleanup, input=self._context.input)])

    def _calls(self, batches: Iterable[Batch]) -> Iterator[_Call]:
        method = getattr(self._mapper, self._name)
        for batch in batches:
            input = self._context.input
            if self._name == "map":
                yield from (_Call(method, tuple(record), input) for record in batch.pairs)
            else:
                records = batch.table if isinstance(batch, TableBatch) else Once(batch.pairs)
                yield _Call(method, (records,), input, batch)

    def _results(self, calls: Iterable[_Call]) -> Iterator[Iterable[Pair]]:
        context = self._context
        for call in awaiting.mapped(_performed, calls, self._concurrency, context.ending):
            # Errors about the following pairs should name this call.
            context._engine.where = call.where
            for name, key, value in call.named:
                context.emit(key, value, to=name)
            yield from (call.pairs, call.returned, calling.take_emitted(context))
            context._engine.where = functools.partial(_where_without_record, call)


def _where_without_record(call: _Call, with_record: bool) -> str:
    return call.where(with_record=False)


async def _performed(call: _Call) -> _Call:
    """Run one call and collect copies of its pairs, since other calls may modify the objects."""
    _current_call.set(call)
    try:
        returned = call.method(*call.arguments)
        if inspect.isasyncgen(returned):
            async for pair in returned:
                call.pairs.append(snapshot(pair))
        else:
            pairs = calling.as_pairs(await returned if inspect.isawaitable(returned) else returned)
            call.returned = pairs if hasattr(pairs, "table") else [*map(snapshot, pairs)]
    except BaseException as error:
        if not is_placed(error):
            error.add_note(call.where())
        raise
    finally:
        call.is_over = True
    return call
