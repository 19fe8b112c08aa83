"""Hides the values of a job's environment variables, which may be secrets, in a string.

A long value is hidden wherever it occurs. A short one, such as "1", also occurs by chance, so it is
hidden only as a whole word, and only in text from user code: "line 1" and "task 1" stay readable.

This guards against accidents, such as a URL with a token in a traceback. Code that wants to reveal
a value can: it may encode it, or write it to its output.
"""

import functools
import json
import re
from collections.abc import Iterable, Iterator, Mapping
from urllib.parse import quote, quote_plus

Span = tuple[int, int]

MASK = "***"
MIN_LENGTH = 4
"""The minimum length of a value that is masked anywhere. Shorter ones must be whole words."""
MIN_PART_LENGTH = 12
"""The minimum length of a secret's prefix or suffix that is masked too.

Messages and logs truncate long strings, and `reprlib` keeps this many characters.
"""
_OURS_IN_ERRORS = r"""(?mx)
    ^([ |]+) File\ ".*",\ line\ \d+ (,\ in\ .* (\n\1\ \ .*)*)?  # a frame, with its line of code
    | \([^()\n]+,\ line\ \d+\)                                  # the place of a function
    | ',\ byte\ [\d,]+                                          # a place in an input
    | (exited\ with\ status | killed\ by\ signal)\ \d+          # the end of a program
    | [\d.,]+\ [KMGT]iB                                         # a limit
    """
"""Matches the engine-generated parts of an error, in which short values are not masked.

Everything else may come from user code, because engine messages quote keys and items.
"""


def masked(text: str, env: Mapping[str, str]) -> str:
    """Replace the values of `env` with `MASK` in a string that came from user code.

    >>> masked("GET /?key=a%2Fb+cd failed", {"KEY": "a/b cd"})
    'GET /?key=*** failed'
    >>> masked("123 {'PIN': '123'} 1234", {"PIN": "123"})
    "*** {'PIN': '***'} 1234"
    """
    return _hidden(text, [*_long_spans(text, env), *_short_spans(text, env)])


def masked_ours(text: str, env: Mapping[str, str]) -> str:
    """Mask the values of `env` in an engine-generated string, except for very short values.

    >>> masked_ours("task 1 has read /sesame", {"DEBUG": "1", "WORD": "sesame"})
    'task 1 has read /***'
    """
    return _hidden(text, _long_spans(text, env))


def masked_error(text: str, env: Mapping[str, str]) -> str:
    """Mask the values of `env` in an error message, keeping line numbers and offsets readable.

    >>> masked_error("in Sum.reduce (sum.py, line 1), at the key 1", {"DEBUG": "1"})
    'in Sum.reduce (sum.py, line 1), at the key ***'
    """
    users = re.sub(_OURS_IN_ERRORS, lambda ours: " " * len(ours[0]), text) if env else text
    return _hidden(text, [*_long_spans(text, env), *_short_spans(users, env)])


def _hidden(text: str, spans: Iterable[Span]) -> str:
    """Replace each span of the text with `MASK`, merging spans that overlap or touch."""
    parts: list[str] = []
    end = None
    for start, stop in sorted(spans):
        if end is None or start > end:
            parts += text[end:start], MASK
        end = max(end or 0, stop)
    return "".join([*parts, text[end:]])


def is_short(value: str) -> bool:
    return 0 < len(value.strip()) < MIN_LENGTH


def _short_spans(text: str, env: Mapping[str, str]) -> Iterator[Span]:
    r"""Yield the spans where short values occur as whole words, also after an escape like \n."""
    for value in filter(is_short, env.values()):
        for form in set(_forms(value.strip())):
            word = rf"(?:(?<!\w)|(?<=\\[nrt])){re.escape(form)}(?!\w)"
            yield from (match.span() for match in re.finditer(word, text))


def _long_spans(text: str, env: Mapping[str, str]) -> Iterator[Span]:
    """Yield the spans where long values, or their prefixes or suffixes, occur in the text."""
    backwards = text[::-1]
    for value in env.values():
        for form in _long_forms(value):
            yield from _beginnings(form, text)
            for start, stop in _beginnings(form[::-1], backwards):
                yield len(text) - stop, len(text) - start


def _beginnings(form: str, text: str) -> Iterator[Span]:
    """Yield the spans that match `form`, or at least its first `MIN_PART_LENGTH` characters.

    >>> list(_beginnings("0123456789abcdef", "0123456789a, 0123456789abc..."))
    [(13, 26)]
    """
    head = form[:MIN_PART_LENGTH]
    start = text.find(head)
    while start >= 0:
        rest = text[start : start + len(form)]
        differences = (index for index, (a, b) in enumerate(zip(form, rest)) if a != b)
        stop = start + next(differences, len(rest))
        yield start, stop
        start = text.find(head, stop)


@functools.lru_cache(256)
def _long_forms(value: str) -> set[str]:
    """Return the plain and escaped forms of a value and its lines, omitting short ones."""
    texts = {value, *map(str.strip, value.splitlines())}
    return {form for text in texts if len(text) >= MIN_LENGTH for form in _forms(text)}


def _forms(text: str) -> tuple[str, ...]:
    """Return the string itself and its escaped forms in Python, JSON and URLs."""
    escaped = repr(text)[1:-1], repr(text.encode())[2:-1], json.dumps(text)[1:-1]
    return text, *escaped, quote(text), quote(text, safe=""), quote_plus(text)
