"""The options `retries` and `on_error`: repeating failed calls, and finding the items to reject.

Each delay between retries is shortened at random by up to a quarter. An async call that is waiting
to retry still counts towards `concurrency`, the limit on a task's simultaneous calls. The other
calls continue until about 32 MiB of their results wait behind that call.

To find the items to reject, a failed batch is halved. The function is called once for each half,
without retries, and a half that fails is halved again. When only one item is left, that item is
retried up to `retries` times before it is rejected. Finding one bad item in a batch of n takes
about 2 * log2(n) extra calls, which process 2n items in total.

The spare copy for a retry shares any open file or socket with the original item. Buffers copy such
objects too, because user code may reuse them. This applies to batches, to the items of async
functions, and to the results of `flat_map` and `map_batches`. The copy makes a streamed download or
a lazily opened picture load its data.
"""

import random
import time
from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from typing import Any, Literal, NamedTuple, NoReturn, get_args

from mapreduce.api import Context
from mapreduce.api.option_values import as_count
from mapreduce.data.formats import tabular
from mapreduce.dataset.base.arguments import check_choice
from mapreduce.dataset.base.batch_formats import row_tables
from mapreduce.dataset.base.operations import Function, Items, Operation, fail, items_in
from mapreduce.dataset.base.rejects import Outcome, Rejection, without_rejections
from mapreduce.engine.plan.task_errors import TaskError, contains, mark_final, with_wrapped
from mapreduce.engine.usercode import awaiting, frames
from mapreduce.engine.usercode.current import RETRIES_COUNTER, RepeatableCall
from mapreduce.errors import JobError
from mapreduce.values.frozen import frozen
from mapreduce.values.snapshots import snapshot
from mapreduce.values.spare_copies import spare_copy

OnError = Literal["fail", "reject"]
RetryOn = type[Exception] | tuple[type[Exception], ...] | Callable[[Exception], object]
Unit = Literal["item", "batch", "table"]
"""What one call receives: an item, a list of items, or an Arrow table."""

FIRST_DELAY_S = 1.0
MAX_DELAY_S = 30.0
JITTER = 0.25
"""Each delay is shortened by up to this fraction, so that tasks don't all retry at once."""


@frozen
class ErrorPolicy:
    """What an operation does when its function raises an exception."""

    retries: int
    rejects: bool
    occurrence: int = 1
    """Distinguishes the operations of a job that have the same label."""
    retry_on: RetryOn | None = None

    def may_retry(self, error: Exception) -> bool:
        if isinstance(self.retry_on, type | tuple):
            return isinstance(error, self.retry_on)
        return self.retry_on is None or bool(self.retry_on(error))


def error_policy(retries: int, on_error: OnError, retry_on: RetryOn | None) -> ErrorPolicy | None:
    """Check the user's arguments, and return their policy, or None for the defaults."""
    retries = as_count("retries", retries, 0)
    check_choice("on_error", on_error, get_args(OnError))
    rejects = on_error == "reject"
    if retry_on is not None:
        _check_retry_on(retry_on, retries)
    return ErrorPolicy(retries, rejects, retry_on=retry_on) if retries or rejects else None


def _check_retry_on(retry_on: object, retries: int) -> None:
    kinds = retry_on if isinstance(retry_on, tuple) else (retry_on,)
    is_function = callable(retry_on) and not isinstance(retry_on, type)
    are_errors = all(isinstance(kind, type) and issubclass(kind, Exception) for kind in kinds)
    if not (are_errors or is_function) or awaiting.is_async(retry_on):
        raise JobError(
            "retry_on must be an exception class, a tuple of such classes, or a plain function of "
            f"the exception, not {retry_on!r:.80}"
        )
    if not retries:
        raise JobError("retry_on only chooses the errors that are retried: add retries=3")


@frozen
class Retryable(Operation):
    """An operation that accepts `retries` and `on_error`."""

    policy: ErrorPolicy | None = field(default=None, kw_only=True)

    def _call_with_policy(
        self,
        function: object,
        call: Function,
        arguments: Items,
        context: Context,
        unit: Unit = "item",
    ) -> Iterator[tuple[Any, Any]]:
        """Yield the argument and result of each successful call, and record the rejected items.

        `call` passes an argument to the user's `function`. Its errors count as the function's.
        """
        assert self.policy is not None
        retrier = Retrier(self.policy, self.label, function, unit, context)
        return self._successes(retrier.call_each(call, arguments), context)

    def _successes(
        self, outcomes: Iterator[Outcome], context: Context
    ) -> Iterator[tuple[Any, Any]]:
        assert self.policy is not None
        occurrence = self.policy.occurrence
        name = self.label if occurrence == 1 else f"{self.label} #{occurrence}"
        return without_rejections(outcomes, name, context)


class _Try(NamedTuple):
    """A planned call. The function receives a copy of `argument`, because it may modify it."""

    argument: Any
    retries_left: int
    delay_s: float = 0.0
    shares_stream: bool = False
    """True if an earlier call has received an open file or socket that `argument` holds."""


@dataclass(frozen=True)
class Retrier:
    """Calls a function until each item has a result or is rejected.

    `_next_steps` makes the decisions, and a sync and an async loop carry them out.
    """

    policy: ErrorPolicy
    label: str
    function: object
    unit: Unit
    context: Context

    def call_each(self, call: Function, arguments: Items) -> Iterator[Outcome]:
        """Yield the outcomes for all arguments, in the order of their items."""
        for argument in arguments:
            spare, shares_stream = self._copy(argument)
            try:
                with RepeatableCall():
                    result = call(argument)
            except Exception as error:
                first = _Try(spare, self.policy.retries, shares_stream=shares_stream)
                steps = self._next_steps(first, error)
            else:
                yield argument, result, self._size(spare)
                continue
            yield from self._recover(call, steps)

    def _recover(self, call: Function, steps: list[_Try | Rejection]) -> Iterator[Outcome]:
        while steps:
            step = steps.pop(0)
            if isinstance(step, Rejection):
                yield step
                continue
            if step.delay_s:
                time.sleep(_with_jitter(step.delay_s))
            argument = self._begin_repeat(step)
            try:
                with RepeatableCall():
                    result = call(argument)
            except Exception as error:
                steps[:0] = self._next_steps(step, error)
            else:
                yield argument, result, self._size(step.argument)

    async def await_call(
        self,
        call: Callable[[Any], Awaitable[Any]],
        original: Any,
        path: str,
        finish: Callable[[Any, Any], Any],
    ) -> list[Outcome]:
        """Return the outcomes for one argument of an async function, from the input `path`.

        `finish` converts the argument and result of each successful call, before other calls can
        modify the result. Its errors are not retried.
        """
        outcomes: list[Outcome] = []
        spare, shares_stream = self._copy(original)
        first = _Try(spare, self.policy.retries, shares_stream=shares_stream)
        steps: list[_Try | Rejection] = [first]
        while steps:
            step = steps.pop(0)
            if isinstance(step, Rejection):
                outcomes.append(step)
                continue
            if step.delay_s:
                await awaiting.wait_to_retry(_with_jitter(step.delay_s))
            argument = original if step is first else self._begin_repeat(step)
            try:
                with RepeatableCall(is_async=True):
                    result = await call(argument)
            except Exception as error:
                # The task may have moved on to another input.
                steps[:0] = replace(self, context=Context(input=path))._next_steps(step, error)
            else:
                outcomes.append((argument, finish(argument, result), self._size(step.argument)))
        return outcomes

    def _next_steps(self, failed: _Try, error: Exception) -> list[_Try | Rejection]:
        """Decide what follows a failed call, or raise its error if the task must fail."""
        argument = failed.argument
        if _is_fatal(error):
            self._fail(error, argument)
        may_retry = self.policy.may_retry(error)
        if failed.retries_left and may_retry:
            delay_s = min(2 * failed.delay_s or FIRST_DELAY_S, MAX_DELAY_S)
            return [failed._replace(retries_left=failed.retries_left - 1, delay_s=delay_s)]
        if not self.policy.rejects:
            if not may_retry:
                mark_final(error)
            self._fail(error, argument)
        if self.unit == "item" or len(argument) == 1:
            return [Rejection(self._first_item(argument), error)]
        middle = len(argument) // 2
        halves = argument[:middle], argument[middle:]
        return [
            _Try(half, self.policy.retries if len(half) == 1 else 0, 0.0, failed.shares_stream)
            for half in halves
        ]

    def _begin_repeat(self, step: _Try) -> Any:
        """Report a call that follows a failed call, and return its argument."""
        if step.delay_s:  # the first call for half a batch is not a retry
            self.context.count(RETRIES_COUNTER)
        if step.shares_stream:
            warning = (
                f"{self.label} was called again for an item that holds an open file "
                "or socket, which the failed call may have consumed already: make the path or URL "
                "the item, and open it inside the function"
            )
            if warning not in self.context._engine.warnings:
                self.context._engine.warnings.append(warning)
        return self._copy(step.argument)[0]

    def _copy(self, argument: Any) -> tuple[Any, bool]:
        """Return a copy of an argument, and whether both share an open file or socket."""
        if self.unit == "item":
            return spare_copy(argument)
        if self.unit == "table":
            return argument, False
        items, shares_streams = zip(*map(spare_copy, argument))
        return list(items), any(shares_streams)

    def _size(self, argument: Any) -> int:
        return 1 if self.unit == "item" else len(argument)

    def _first_item(self, argument: Any) -> Any:
        if self.unit == "item":
            return argument
        return next(row_tables().rows_of(argument)) if self.unit == "table" else argument[0]

    def _fail(self, error: Exception, argument: Any) -> NoReturn:
        if self.unit == "table":
            fail_at_table(self.function, error, argument, self.context)
        fail(self.function, error, argument, self.context, self.unit)


def fail_at_table(function: object, error: Exception, table: Any, context: Context) -> NoReturn:
    """Raise the error of a user's function, with a note that shows the table's first row."""
    first = next(row_tables().rows_of(table.slice(0, 1)))
    fail(function, error, first, context, f"{len(table):,} rows that begin with")


def materialize(results: Any) -> Any:
    """Read a lazy result such as a generator into a list, so that a failed call yields nothing."""
    is_complete = isinstance(results, (list, tuple, Mapping)) or tabular.is_table(results)
    if is_complete or not isinstance(results, Iterable):
        return results
    return list(map(snapshot, items_in(results)))


def _with_jitter(delay_s: float) -> float:
    # `SystemRandom` does not consume the task's seeded random numbers.
    return delay_s * random.SystemRandom().uniform(1 - JITTER, 1)


def _is_fatal(error: BaseException) -> bool:
    """Return True if an error, or one that it wraps, is the fault of the task and not the item."""
    return contains(error, TaskError) or any(
        isinstance(inner, MemoryError) or frames.is_from_task_resource(inner)
        for inner in with_wrapped(error)
    )
