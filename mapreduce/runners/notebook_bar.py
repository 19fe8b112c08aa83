"""The one bar that a notebook shows below a cell while a job runs."""

import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager

QUICK_S = 5.0
"""A job that succeeds in this time leaves nothing in the notebook."""
UPDATE_S = 0.2
"""The least time between two updates. Jupyter drops the output of a cell that sends too many."""


def is_here() -> bool:
    """True if this process is the kernel of a notebook, such as Jupyter's or Colab's."""
    if "IPython" not in sys.modules:
        return False
    shell = type(sys.modules["IPython"].get_ipython())
    return any(base.__name__ == "ZMQInteractiveShell" for base in shell.__mro__)


@contextmanager
def shown() -> Iterator[Callable[[str, float], None]]:
    """Show the bar. Yields a function that sets its text and the share that is done, from 0 to 1.
    At the end a line says how the block has ended."""
    from IPython.display import display

    began = time.monotonic()
    place = display(_bar("starting", 0), raw=True, display_id=True)
    updated = -UPDATE_S

    def update(text: str, done: float) -> None:
        nonlocal updated
        if (seconds := time.monotonic() - began) >= updated + UPDATE_S:
            updated = seconds
            place.update(_bar(f"{text}, {seconds:.0f} s", done), raw=True)

    end = "failed"
    try:
        yield update
        end = "done"
    except KeyboardInterrupt:
        end = "interrupted"
        raise
    finally:
        seconds = time.monotonic() - began
        is_quick = end == "done" and seconds < QUICK_S
        place.update({"text/plain": "" if is_quick else f"{end} after {seconds:.0f} s"}, raw=True)


def _bar(text: str, done: float) -> dict[str, str]:
    """
    >>> _bar("map 1 of 4", 0.25)["text/html"]
    '<progress value="0.250"></progress> map 1 of 4'
    """
    from html import escape  # slow to import, and only notebooks get here

    html = f'<progress value="{done:.3f}"></progress> {escape(text)}'
    return {"text/html": html, "text/plain": text}
