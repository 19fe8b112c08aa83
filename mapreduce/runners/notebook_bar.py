"""The progress bar that a notebook shows below a cell while a job runs."""

import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager

QUICK_S = 5.0
"""If a job succeeds within this time, its bar disappears without a closing message."""
UPDATE_S = 0.2
"""The minimum time between bar updates. Jupyter drops a cell's output if it sends too many."""


def is_here() -> bool:
    """Return True if this process is a notebook kernel, such as Jupyter's or Colab's."""
    if "IPython" not in sys.modules:
        return False
    shell = type(sys.modules["IPython"].get_ipython())
    return any(base.__name__ == "ZMQInteractiveShell" for base in shell.__mro__)


@contextmanager
def shown() -> Iterator[Callable[[str, float], None]]:
    """Show the bar, and yield a function that sets its label and completed fraction.

    At the end, the bar is replaced by a line with the outcome, unless the job succeeded quickly.
    """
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
    """Return the bar in HTML and in plain text, as a MIME bundle for IPython.

    Examples:
        >>> _bar("map 1 of 4", 0.25)["text/html"]
        '<progress value="0.250"></progress> map 1 of 4'
    """
    from html import escape  # slow to import, and only notebooks get here

    html = f'<progress value="{done:.3f}"></progress> {escape(text)}'
    return {"text/html": html, "text/plain": text}
