"""Hides the values of a job's environment variables in what its tasks say.

Text leaves a task in three ways, and each is masked in one place for all that read it later:

    its result                  `result`, where the attempt ends (`mapreduce.executor.handlers`)
    its error                   `masked_error`, where it becomes text (`mapreduce.executor.child`)
    its status                  by the executor
    what it prints              by the executor, or else by the module `masked_output`

A long value is hidden wherever it occurs. A short one, such as "1", also occurs by chance, so it is
hidden only as a whole word, and only in text from user code: "line 1" and "task 1" stay readable.

This guards against accidents, such as a URL with a token in a traceback. Code that wants to reveal
a value can: it may encode it, or write it to its output.
"""

import functools
import json
import os
import re
import sys
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from typing import TypeVar
from urllib.parse import quote, quote_plus

import msgspec
from msgspec.structs import replace

from mapreduce.engine.plan.notes import Note
from mapreduce.features.outcomes import FullResult, Outcome

S = TypeVar("S", bound=msgspec.Struct)
Span = tuple[int, int]

MASK = "***"
SHORTEST = 4
"""Values with fewer characters are short."""
SHORTEST_PART = 12
"""Messages and logs cut long texts. This much of a value's beginning or end is hidden too; it is
what `reprlib` leaves."""
_OURS_IN_ERRORS = r"""(?mx)
    ^([ |]+) File\ ".*",\ line\ \d+ (,\ in\ .* (\n\1\ \ .*)*)?  # a frame, with its line of code
    | \([^()\n]+,\ line\ \d+\)                                  # the place of a function
    | ',\ byte\ [\d,]+                                          # a place in an input
    | (exited\ with\ status | killed\ by\ signal)\ \d+          # the end of a program
    | [\d.,]+\ [KMGT]iB                                         # a limit
    """
"""All else in an error may come from user code, as our own messages quote keys and items."""


def masked(text: str, env: Mapping[str, str]) -> str:
    """A text from user code without the values of `env`.

    >>> masked("GET /?key=a%2Fb+cd failed", {"KEY": "a/b cd"})
    'GET /?key=*** failed'
    >>> masked("123 {'PIN': '123'} 1234", {"PIN": "123"})
    "*** {'PIN': '***'} 1234"
    """
    return _hidden(text, [*_long_spans(text, env), *_short_spans(text, env)])


def masked_ours(text: str, env: Mapping[str, str]) -> str:
    """A text of the engine without the long values of `env`.

    >>> masked_ours("task 1 has read /sesame", {"DEBUG": "1", "WORD": "sesame"})
    'task 1 has read /***'
    """
    return _hidden(text, _long_spans(text, env))


def masked_error(text: str, env: Mapping[str, str]) -> str:
    """The text of an exception without the values of `env`. Its places stay readable.

    >>> masked_error("in Sum.reduce (sum.py, line 1), at the key 1", {"DEBUG": "1"})
    'in Sum.reduce (sum.py, line 1), at the key ***'
    """
    users = re.sub(_OURS_IN_ERRORS, lambda ours: " " * len(ours[0]), text) if env else text
    return _hidden(text, [*_long_spans(text, env), *_short_spans(users, env)])


def counter_name(name: str, env: Mapping[str, str]) -> str:
    """The name of a user's counter without the values. Those that get one name are added up."""
    return masked(name, env) if env and isinstance(name, str) else name


def counter_warnings(names: Collection[str], env: Mapping[str, str]) -> tuple[Note, ...]:
    """Programs read counters as results, so there is a warning if a name has changed."""
    if not (env and (renamed := {counter_name(name, env) for name in names}.difference(names))):
        return ()
    text = (
        f"names of counters, such as {min(renamed)!r}, had the value of an environment variable, "
        "and those that are now equal were added up: rename them, or give the value with --set"
    )
    return (Note(topic="warning", text=text, subject="masked counters"),)


def result(done: FullResult, env: Mapping[str, str]) -> FullResult:
    """The result without the values in its keys, notes and lines of code. Its counters stay: a
    value such as "input" must not rename those of the engine."""
    if not env:
        return done
    users = functools.partial(masked, env=env)
    ours = functools.partial(masked_ours, env=env)
    return replace(
        done,
        largest_key=done.largest_key and _changed(done.largest_key, key=users),
        heavy_keys=tuple(_changed(one, key=users) for one in done.heavy_keys),
        skipped=tuple(
            _changed(one, position=users, item=users, error=ours) for one in done.skipped
        ),
        notes=tuple(_changed(one, text=ours, subject=ours) for one in done.notes),
        sightings={key: _changed(one, complaint=ours) for key, one in done.sightings.items()},
        profile=tuple(_changed(one, source=ours) for one in done.profile),
    )


def outcome(ended: Outcome, env: Mapping[str, str]) -> Outcome:
    """The outcome without the values in its output, and in what the executor has added to its
    error and its result."""
    if not env:
        return ended
    return replace(
        ended,
        result=ended.result and result(ended.result, env),
        error=masked_ours(ended.error, env),
        output=masked(ended.output, env),
    )


def warn_of_short(env: Mapping[str, str]) -> None:
    """Tell who submits a job of its short values. It is no note of the run, which other users would
    read."""
    for name, value in env.items():
        if _is_short(value):
            _warn_once(name)


@functools.cache
def _warn_once(name: str) -> None:
    print(
        f"warning: the value of {name} has fewer than {SHORTEST} characters, so logs, errors and "
        f"names of counters show {MASK} for every word that equals it, and may give it away by "
        "that; use a longer value for a secret, and --set for a setting",
        file=sys.stderr,
    )


def _changed(struct: S, **changes: Callable[[str], str]) -> S:
    return replace(struct, **{name: to(getattr(struct, name)) for name, to in changes.items()})


def _hidden(text: str, spans: Iterable[Span]) -> str:
    """The text with a mask for each span. Spans that overlap or touch get one."""
    parts: list[str] = []
    end = None
    for start, stop in sorted(spans):
        if end is None or start > end:
            parts += text[end:start], MASK
        end = max(end or 0, stop)
    return "".join([*parts, text[end:]])


def _is_short(value: str) -> bool:
    return 0 < len(value.strip()) < SHORTEST


def _short_spans(text: str, env: Mapping[str, str]) -> Iterator[Span]:
    r"""Where short values are whole words. One may also begin after an escape such as \n."""
    for value in filter(_is_short, env.values()):
        for form in set(_forms(value.strip())):
            word = rf"(?:(?<!\w)|(?<=\\[nrt])){re.escape(form)}(?!\w)"
            yield from (found.span() for found in re.finditer(word, text))


def _long_spans(text: str, env: Mapping[str, str]) -> Iterator[Span]:
    """Where long values, their beginnings and their ends are."""
    backwards = text[::-1]
    for value in env.values():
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
