"""Operations whose function is `async def`: many calls run at a time, and results stay in order."""

import functools
import inspect
import itertools
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import Any

from mapreduce.api import Context
from mapreduce.dataset.base.operations import (
    Items,
    Operation,
    fail,
    label_of,
    not_a_pair,
)
from mapreduce.dataset.base.result_check import ResultCheck
from mapreduce.dataset.verbs.batches import items_of, lists
from mapreduce.dataset.verbs.functions import items_in
from mapreduce.engine.usercode import awaiting
from mapreduce.errors import is_pair
from mapreduce.values.snapshots import snapshot

_RESULTS: dict[str, Callable[[Any, Any], Iterable[Any]]] = {
    "map": lambda item, returned: [returned],
    "map_values": lambda item, returned: [(item[0], returned)],
    "filter": lambda item, returned: [item] if returned else [],
    "flat_map": lambda item, returned: items_in(returned),
    "map_batches": lambda batch, returned: items_of(returned),
}
"""The method of `Dataset` -> the items that result from a call."""


@dataclass(frozen=True)
class Awaited(Operation):
    method: str
    function: Callable[[Any], Any]
    concurrency: int
    size: int = 0
    """That of batches; 0: the function gets single items."""
    budget_bytes: int = 0
    may_grow = True  # an answer may be far larger than its request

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
        # Calls run later, when the task may be in another file, and the item may have changed.
        kept = map(snapshot, items)
        taken = lists(kept, self.size, self.budget_bytes) if self.size else kept
        given = ((one, context.input) for one in taken)
        check = ResultCheck(self.label, context)
        call = functools.partial(self._results, check)
        lists_of_results = awaiting.mapped(call, given, self.concurrency, context.ending)
        results = itertools.chain.from_iterable(lists_of_results)
        return check.items(results) if self.size else results

    async def _results(self, check: ResultCheck, given: tuple[Any, str]) -> list[Any]:
        item, path = given
        if self.method == "map_values" and not is_pair(item):
            raise not_a_pair(self.method, item)
        try:
            call = self.function(item[1] if self.method == "map_values" else item)
            is_generator = inspect.isasyncgen(call)
            returned = [snapshot(one) async for one in call] if is_generator else await call
            if self.size:
                check.returned(returned)
            return [snapshot(one) for one in _RESULTS[self.method](item, returned)]
        except Exception as error:
            fail(self.function, error, item, Context(input=path), "batch" if self.size else "item")
