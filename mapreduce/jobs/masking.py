"""Hides the values of a job's environment variables in what its tasks say.

This guards against accidents, such as a URL with a token in a traceback. Code that wants to reveal
a value can: it may encode it, or write it to its output.
"""

import functools
import json
import re
from collections.abc import Mapping
from urllib.parse import quote, quote_plus

from msgspec.structs import replace

from mapreduce.jobs.specs import Outcome

MASK = "***"
SHORTEST = 4
"""Shorter values, such as "1", are part of every traceback, and are no secrets."""


def masked(text: str, env: Mapping[str, str]) -> str:
    """The text without the values of `env`. It does not become longer.

    >>> masked("GET /?key=a%2Fb+cd failed in line 1", {"KEY": "a/b cd", "DEBUG": "1"})
    'GET /?key=*** failed in line 1'
    """
    pattern = _pattern(tuple(env.values())) if env and text else None
    return pattern.sub(MASK, text) if pattern else text


def outcome(ended: Outcome, env: Mapping[str, str]) -> Outcome:
    """The outcome without the values in its error, its output and its skipped records."""
    if not env:
        return ended
    hide = functools.partial(masked, env=env)
    if result := ended.result:
        skipped = (
            replace(s, position=hide(s.position), error=hide(s.error)) for s in result.skipped
        )
        result = replace(result, skipped=tuple(skipped))
    return replace(ended, result=result, error=hide(ended.error), output=hide(ended.output))


@functools.lru_cache(16)
def _pattern(values: tuple[str, ...]) -> re.Pattern[str] | None:
    """Matches each value and each of its lines, also as Python, JSON and URLs escape them."""
    texts = {text for value in values for text in (value, *map(str.strip, value.splitlines()))}
    forms = {form for text in texts if len(text) >= SHORTEST for form in _forms(text)}
    longest_first = sorted(forms, key=len, reverse=True)
    return re.compile("|".join(map(re.escape, longest_first))) if forms else None


def _forms(text: str) -> tuple[str, ...]:
    escaped = repr(text)[1:-1], repr(text.encode())[2:-1], json.dumps(text)[1:-1]
    return text, *escaped, quote(text), quote(text, safe=""), quote_plus(text)
