"""Hides the values of a job's environment variables in what its tasks say.

Text leaves a task in three ways, and each is masked in one place for all that read it later:

    its result                  `result`, where the attempt ends (`mapreduce.tasks.attempts`)
    its error and its status    by the runner that gets them
    what it prints              by the executor, or else by `mapreduce.processes.masked_output`

This guards against accidents, such as a URL with a token in a traceback. Code that wants to reveal
a value can: it may encode it, or write it to its output.
"""

import functools
import json
import os
import re
import sys
from collections import Counter
from collections.abc import Iterator, Mapping
from typing import TypeVar
from urllib.parse import quote, quote_plus

import msgspec
from msgspec.structs import replace

from mapreduce.jobs.specs import Outcome, TaskResult

S = TypeVar("S", bound=msgspec.Struct)
Span = tuple[int, int]

MASK = "***"
SHORTEST = 4
"""Shorter values, such as "1", are part of every traceback: they are hidden only after their
names."""
SHORTEST_PART = 12
"""Messages and logs cut long texts. This much of a value's beginning or end is hidden too; it is
what `reprlib` leaves."""
_AFTER_NAME = r"""[ \t=:,'"\\]{1,8}(?:b['"])?"""


def masked(text: str, env: Mapping[str, str]) -> str:
    """The text without the values of `env`.

    >>> masked("GET /?key=a%2Fb+cd failed in line 1", {"KEY": "a/b cd", "DEBUG": "1"})
    'GET /?key=*** failed in line 1'
    >>> masked("DEBUG=1 {'DEBUG': '1'} DEBUG=10", {"DEBUG": "1"})
    "DEBUG=*** {'DEBUG': '***'} DEBUG=10"
    """
    if not (env and text):
        return text
    parts: list[str] = []
    end = None
    for start, stop in sorted(_spans(text, env)):
        if end is None or start > end:
            parts += text[end:start], MASK
        end = max(end or 0, stop)
    return "".join([*parts, text[end:]])


def counters(counted: Mapping[str, int], env: Mapping[str, str]) -> Mapping[str, int]:
    """The user's counters without the values in their names. Those that get one name are added."""
    if not env:
        return counted
    sums: Counter[str] = Counter()
    for name, count in counted.items():
        sums[masked(name, env) if isinstance(name, str) else name] += count
    return sums


def result(done: TaskResult, env: Mapping[str, str]) -> TaskResult:
    """The result without the values in its keys, notes and lines of code. Its counters stay: a
    value such as "input" must not rename those of the engine."""
    if not env:
        return done
    return replace(
        done,
        largest_key=done.largest_key and _in_fields(done.largest_key, env, "key"),
        heavy_keys=tuple(_in_fields(one, env, "key") for one in done.heavy_keys),
        skipped=tuple(_in_fields(one, env, "position", "error") for one in done.skipped),
        notes=tuple(_in_fields(one, env, "text", "subject") for one in done.notes),
        profile=tuple(_in_fields(one, env, "source") for one in done.profile),
    )


def outcome(ended: Outcome, env: Mapping[str, str]) -> Outcome:
    """The outcome without the values in its error, its output and the errors of skipped records."""
    if not env:
        return ended
    ended = replace(ended, result=ended.result and result(ended.result, env))
    return _in_fields(ended, env, "error", "output")


def warn_of_short(env: Mapping[str, str]) -> None:
    """Tell who submits a job of the values that are not hidden everywhere. It is no note of the
    run, which other users would read."""
    for name, value in env.items():
        if 0 < len(value) < SHORTEST:
            _warn_once(name)


@functools.cache
def _warn_once(name: str) -> None:
    print(
        f"warning: the value of {name} has fewer than {SHORTEST} characters, so logs and errors "
        f"hide it only after its name, as in {name}={MASK}; if it is a secret, use a longer one",
        file=sys.stderr,
    )


def _in_fields(struct: S, env: Mapping[str, str], *fields: str) -> S:
    return replace(struct, **{field: masked(getattr(struct, field), env) for field in fields})


def _spans(text: str, env: Mapping[str, str]) -> Iterator[Span]:
    """Where the values are. The spans may overlap."""
    backwards = text[::-1]
    for name, value in env.items():
        if 0 < len(value) < SHORTEST:
            forms = "|".join(map(re.escape, _forms(value)))
            pattern = rf"(?<!\w){re.escape(name)}{_AFTER_NAME}({forms})(?!\w)"
            yield from (found.span(1) for found in re.finditer(pattern, text))
        for form in _long_forms(value):
            yield from _beginnings(form, text)
            for start, stop in _beginnings(form[::-1], backwards):
                yield len(text) - stop, len(text) - start


def _beginnings(form: str, text: str) -> Iterator[Span]:
    """Where the text has `form`, or at least its first `SHORTEST_PART` characters.

    >>> list(_beginnings("0123456789abcdef", "0123456789a, 0123456789abc..."))
    [(13, 26)]
    """
    head = form[:SHORTEST_PART]
    start = text.find(head)
    while start >= 0:
        common = os.path.commonprefix([form, text[start : start + len(form)]])  # noqa: RUF071
        stop = start + len(common)
        yield start, stop
        start = text.find(head, stop)


@functools.lru_cache(256)
def _long_forms(value: str) -> set[str]:
    """The forms of a value and of each of its lines, unless these are short."""
    texts = {value, *map(str.strip, value.splitlines())}
    return {form for text in texts if len(text) >= SHORTEST for form in _forms(text)}


def _forms(text: str) -> tuple[str, ...]:
    """The text, also as Python, JSON and URLs escape it."""
    escaped = repr(text)[1:-1], repr(text.encode())[2:-1], json.dumps(text)[1:-1]
    return text, *escaped, quote(text), quote(text, safe=""), quote_plus(text)
