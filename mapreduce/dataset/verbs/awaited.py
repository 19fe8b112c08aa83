"""Operations whose function is `async def`: many calls run at a time, and results stay in order."""

import functools
import inspect
import itertools
from collections.abc import Callable, Iterable
from typing import Any

from mapreduce.api import Context
from mapreduce.dataset.base.function_results import ConvertsResults
from mapreduce.dataset.base.operations import (
    Items,
    MayDraw,
    fail,
    items_in,
    label_of,
    not_a_pair,
)
from mapreduce.dataset.base.rejects import Outcome
from mapreduce.dataset.base.retries import Retrier, Retryable, Unit, materialize
from mapreduce.dataset.verbs.batches import items_of, lists
from mapreduce.engine.usercode import awaiting
from mapreduce.errors import is_pair
from mapreduce.values.frozen import frozen
from mapreduce.values.snapshots import snapshot

_RESULTS: dict[str, Callable[[Any, Any], Iterable[Any]]] = {
    "map": lambda item, returned: [returned],
    "map_values": lambda item, returned: [(item[0], returned)],
    "filter": lambda item, returned: [item] if returned else [],
    "flat_map": lambda item, returned: items_in(returned),
    "map_batches": lambda batch, returned: items_of(returned),
}
"""For each `Dataset` method, a function that turns a call's argument and result into items."""


@frozen
class Awaited(Retryable, ConvertsResults, MayDraw):
    method: str
    function: Callable[[Any], Any]
    concurrency: int
    size: int = 0
    """The batch size, or 0 if the function receives single items."""
    budget_bytes: int = 0
    may_grow = True  # an answer may be far larger than its request

    @property
    def functions(self) -> tuple[object, ...]:
        return (self.function,)

    @property
    def label(self) -> str:
        return label_of(self.method, self.function)

    @property
    def depends_on_split(self) -> bool:
        return self.size > 0

    @property
    def reads_ahead(self) -> int:
        return awaiting.AHEAD * self.concurrency * max(1, self.size)

    def apply(self, items: Items, context: Context) -> Items:
        # Copy each item and record its file now, because both may change before its call runs.
        kept = map(snapshot, items)
        taken = lists(kept, self.size, self.budget_bytes) if self.size else kept
        requests = ((argument, context.input) for argument in taken)
        if self.policy:
            retrier = Retrier(self.policy, self.label, self.function, self._unit, context)
            retry = functools.partial(self._outcomes, retrier)
            outcomes = awaiting.mapped(retry, requests, self.concurrency, context.ending)
            # Rejects are recorded in the task's thread, so they are in the order of the input.
            successes = self._successes(itertools.chain.from_iterable(outcomes), context)
            lists_of_results: Items = (results for _, results in successes)
        else:
            lists_of_results = awaiting.mapped(
                self._results, requests, self.concurrency, context.ending
            )
        results = itertools.chain.from_iterable(lists_of_results)
        return self._list_items(results) if self.size else results

    @property
    def _unit(self) -> Unit:
        return "batch" if self.size else "item"

    async def _results(self, request: tuple[Any, str]) -> list[Any]:
        item, path = request
        self._check_pair(item)
        try:
            returned = await self._call(item)
        except Exception as error:
            fail(self.function, error, item, Context(input=path), self._unit)
        return self._to_items(path, item, returned)

    async def _outcomes(self, retrier: Retrier, request: tuple[Any, str]) -> list[Outcome]:
        item, path = request
        self._check_pair(item)
        to_items = functools.partial(self._to_items, path)
        return await retrier.await_call(self._call, item, path, to_items)

    def _check_pair(self, item: Any) -> None:
        if self.method == "map_values" and not is_pair(item):
            raise not_a_pair(self.method, item)

    async def _call(self, item: Any) -> Any:
        call = self.function(item[1] if self.method == "map_values" else item)
        if inspect.isasyncgen(call):
            return [snapshot(result) async for result in call]
        if self.policy and self.method in ("flat_map", "map_batches"):
            return materialize(await call)
        return await call

    def _to_items(self, path: str, item: Any, returned: Any) -> list[Any]:
        try:
            if self.size:
                returned = self._converted(returned)
            return [snapshot(result) for result in _RESULTS[self.method](item, returned)]
        except Exception as error:
            fail(self.function, error, item, Context(input=path), self._unit)
