"""Repeats a call while the cluster can't be reached, and tells the user about it on stderr."""

import contextlib
import itertools
import sys
import time
from collections.abc import Callable
from typing import TypeVar

from dynamo.errors import BatchFailed, DynamoError, Unreachable
from mapreduce.cluster.connection import PATIENCE_S

ASK_AGAIN_S = 0.1
BRIEF_S = 10.0
"""Outages shorter than this are not reported, because electing a leader takes a few seconds."""

Answer = TypeVar("Answer")
GivesUp = Callable[[float], bool]
"""A callback that receives an outage's duration in seconds, and returns True to stop waiting."""


def never(lost_s: float) -> bool:
    return False


def outlasted(ask: Callable[[], Answer], meanwhile: str, gives_up: GivesUp = never) -> Answer:
    """Call `ask` until the cluster answers, and return the answer.

    `ask` must be safe to repeat. `meanwhile` tells the user what the outage means for the
    job. The last error is raised after `PATIENCE_S`, or when `gives_up` returns True.
    """
    began_at = time.monotonic()
    has_told = False
    for earlier_tries in itertools.count():
        try:
            answer = ask()
            break
        except DynamoError as error:
            if not _is_outage(error):
                raise
            lost_s = time.monotonic() - began_at
            # Retry at least once: the first try may seem long because this process was suspended.
            if gives_up(lost_s) or (earlier_tries and lost_s > PATIENCE_S):
                raise
        if lost_s > BRIEF_S and not has_told:
            has_told = True
            _tell(f"lost the cluster; {meanwhile}; trying again for up to {PATIENCE_S:g} s")
        time.sleep(ASK_AGAIN_S)
    if has_told:
        _tell("the cluster answers again")
    return answer


def about_job(name: str, ask: Callable[[], Answer], gives_up: GivesUp = never) -> Answer:
    """Retry a request about a started job. If the outage lasts, the error says how to reattach."""
    try:
        return outlasted(ask, f"job {name} goes on", gives_up)
    except DynamoError as error:
        if _is_outage(error):
            note_how_to_attach(error, name)
        raise


def note_how_to_attach(error: DynamoError, name: str) -> None:
    note = (
        f"job {name} was not killed; `mapreduce status {name} --wait` waits for it again, and so "
        f"does Cluster(...).job({name!r}).results()"
    )
    if note not in getattr(error, "__notes__", ()):
        error.add_note(note)


def _is_outage(error: DynamoError) -> bool:
    causes = error.failed.values() if isinstance(error, BatchFailed) else [error]
    return all(isinstance(cause, Unreachable) for cause in causes)


def _tell(line: str) -> None:
    with contextlib.suppress(OSError):  # A network outage may have closed the terminal too.
        print(line, file=sys.stderr, flush=True)
