"""Fails a job if a user's function draws random numbers that another job would not repeat.

Each part of a `split` is computed by its own job. The tasks of these jobs can have different seeds,
so the parts would be chosen from different items. The same can happen to any two actions on one
dataset (`running/earlier_actions.py`).

Reading the state of the random generators is slow. So a task compares the state at its start and
at its end. If a later function may draw numbers too, the task compares only the watched functions'
own streams. Some draws are in no stream, so it also compares the state before and after the watched
operations compute an item, but only for a sample of the items.
"""

import itertools
from collections.abc import Callable, Iterable, Sequence

from mapreduce.api import Context
from mapreduce.dataset.base.operations import Call, Items, Operation
from mapreduce.dataset.plan.function_seeds import FunctionSeeds
from mapreduce.dataset.verbs.awaited import Awaited
from mapreduce.dataset.verbs.chance import SplitPart
from mapreduce.dataset.verbs.keying import ExpectPairs
from mapreduce.engine.plan.task_errors import FinalError
from mapreduce.engine.usercode.isolation import randomness
from mapreduce.engine.usercode.isolation.entropy import Requests
from mapreduce.values.frozen import frozen

FIRST_CHECKED = 10
"""The sample begins with this many items of a task. After them, the gaps between items double."""


@frozen
class Refusal:
    """A reason to refuse random numbers."""

    message: str
    """The error's text. It may contain the placeholder `{operations}`."""
    includes_unseeded: bool
    """True if numbers from the operating system, such as UUIDs, are refused too."""

    def watch_task(self, watched: Sequence[Operation], context: Context) -> None:
        """Fail at a task's end if it has drawn numbers. No function may follow the `watched`."""
        if any(map(_calls_function, watched)):
            self._check_at_end(randomness.watch(self._requests(context)), watched, context)

    def watch_before(
        self,
        operations: Sequence[Operation],
        at: int,
        items: Items,
        context: Context,
        seeds: FunctionSeeds,
    ) -> Items:
        """Return the input of `operations[at]`, and fail if computing it draws numbers.

        Call this method before the first item is computed, and before `seeds` runs that operation.
        """
        watched = operations[:at]
        after = operations[at:]
        # After `ExpectPairs`, map tasks call the function of `reduce_by_key` as a combiner.
        if not any(_calls_function(op) or isinstance(op, ExpectPairs) for op in after):
            self.watch_task(watched, context)
            return items
        if not any(map(_calls_function, watched)):
            return items
        self._check_at_end(seeds.watch(after), watched, context)
        gaps = itertools.chain([0] * FIRST_CHECKED, (1 << n for n in itertools.count()))
        # Async calls run in another thread, and may draw numbers while later items are computed.
        has_async = any(isinstance(operation, Awaited) for operation in after)
        requests = self._requests(context)
        return _checking(iter(items), [0] if has_async else gaps, requests, self._error(watched))

    def _check_at_end(
        self, has_drawn: Callable[[], bool], watched: Sequence[Operation], context: Context
    ) -> None:
        def check(kind: object, error: BaseException | None, traceback: object) -> None:
            if error is None and has_drawn():
                raise self._error(watched)

        context.ending.push(check)

    def _requests(self, context: Context) -> Requests:
        requests = Requests()
        if self.includes_unseeded:
            context.ending.enter_context(requests.counting())
        return requests

    def _error(self, watched: Sequence[Operation]) -> FinalError:
        labels = (operation.label for operation in watched if _calls_function(operation))
        return FinalError(self.message.format(operations=" > ".join(labels)))


BEFORE_SPLIT = Refusal(
    "a function before `split` draws random numbers, which can differ in the job of each part, so "
    "the parts could overlap or miss items: write persist().split(...), or draw the numbers after "
    "`split`",
    includes_unseeded=True,
)
RECOMPUTED = Refusal(
    "{operations} draws random numbers, and this action would give the dataset other numbers than "
    "an earlier action did: add .persist() after the function that draws, and run both actions on "
    "the persisted dataset",
    includes_unseeded=False,
)


def last_split_in(operations: Sequence[Operation]) -> int:
    """Return the index of the last `split` in a chain, or 0 if there is none."""
    return max((at for at, op in enumerate(operations) if isinstance(op, SplitPart)), default=0)


def _checking(items: Items, gaps: Iterable[int], requests: Requests, error: FinalError) -> Items:
    """Yield all items. For each gap, pass that many items unchecked and then check one item."""
    for gap in gaps:
        yield from itertools.islice(items, gap)
        has_drawn = randomness.watch(requests)
        checked = list(itertools.islice(items, 1))
        if has_drawn():
            raise error
        yield from checked
        if not checked:
            break
    yield from items


def _calls_function(operation: Operation) -> bool:
    return isinstance(operation, Call | Awaited) or operation.may_change
