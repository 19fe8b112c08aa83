"""Shows how many rows the program itself has read or written, before or after a job.

The option `progress` chooses the view as it does for a job: see `mapreduce.runners.display`.
"""

import contextlib
import sys
import threading
from collections.abc import Callable, Iterable, Iterator
from time import monotonic
from typing import TypeVar

from mapreduce.engine.processes import inheritance
from mapreduce.runners import bars, display, notebook_bar

UPDATE_S = 0.2

T = TypeVar("T")
View = Callable[[str, float], None]
"""A function that shows a label and the completed fraction, which is 0 if it is unknown."""


@contextlib.contextmanager
def counted(
    rows: Iterable[T], verb: str, progress: object, total: int = 0
) -> Iterator[Iterator[T]]:
    """Yield an iterator over `rows` that shows a label such as "rows read: 500" on long work."""
    of_total = f" of {total:,}" if total else ""

    def shown(
        view: contextlib.AbstractContextManager[View], delay_s: float, interval_s: float
    ) -> Iterator[T]:
        due_at = monotonic() + delay_s
        show = None
        for count, row in enumerate(rows, 1):
            yield row
            if (now := monotonic()) >= due_at:
                due_at = now + interval_s
                show = show or stack.enter_context(view)
                show(f"rows {verb}: {count:,}{of_total}", count / total if total else 0)

    is_main_thread = threading.current_thread() is threading.main_thread()
    with contextlib.ExitStack() as stack:
        if progress is False or callable(progress):
            yield iter(rows)
        elif notebook_bar.is_here():
            yield shown(notebook_bar.shown(), display.BARS_AFTER_S, UPDATE_S)
        elif bars.is_terminal(sys.stderr) and is_main_thread:
            yield shown(bars.labelled_bar(), display.BARS_AFTER_S, UPDATE_S)
        elif progress or inheritance.allocation():
            log = contextlib.nullcontext(lambda label, fraction: print(label, file=sys.stderr))
            yield shown(log, display.LINE_INTERVAL_S, display.LINE_INTERVAL_S)
        else:
            yield iter(rows)
