"""The environment variables that a job declares for its tasks.

Their values may be secrets. The master stores the values separately, and replaces them with
tokens in job specs (see `mapreduce.cluster.master.vault`). Task output is masked before it is
shown.
"""

import contextlib
import functools
import hashlib
import json
import os
import re
from collections.abc import Iterable, Iterator, Mapping

from mapreduce.engine.processes.inheritance import variables_at_start
from mapreduce.errors import JobError

Declared = Mapping[str, object] | Iterable[str]
"""Declared variables: a mapping of names to values, or "NAME=VALUE" and "NAME" strings.

A name without a value, or with None, takes its value from the program that starts the job.
"""

TOTAL_LIMIT = 100_000
"""The maximum bytes of all names and values together. Linux rejects a variable over 128 KiB."""
_NAME = re.compile(r"[A-Za-z_][A-Za-z0-9_]*")
_RESERVED = {
    "CUDA_VISIBLE_DEVICES": "the worker sets it: ask for gpus instead",
    "PYTHONHASHSEED": "all tasks have the same one, so that all attempts give the same result",
    "PYTHONHOME": "tasks run in the Python of their worker",
    "PYTHONPATH": "send modules with the job, or name its requirements",
    "TMPDIR": "the worker chooses where tasks write",
}


def parsed(declared: Declared) -> dict[str, str | None]:
    """Return the declared values by name. Raises `JobError` for a name that is not allowed.

    >>> parsed(["TOKEN", "MODE=a=b", "EMPTY="]), parsed({"ROUNDS": 3})
    ({'TOKEN': None, 'MODE': 'a=b', 'EMPTY': ''}, {'ROUNDS': '3'})
    """
    if isinstance(declared, Mapping):
        values = {name: None if value is None else str(value) for name, value in declared.items()}
    else:
        texts = [declared] if isinstance(declared, str) else declared
        parts = (str(text).partition("=") for text in texts)
        values = {name: value if equals else None for name, equals, value in parts}
    check({name: value or "" for name, value in values.items()})
    return values


def resolved(declared: Declared) -> dict[str, str]:
    """Return the variables, taking omitted values from this process's environment.

    Raises `JobError` if such a variable is not set.
    """
    values = {
        name: os.environ.get(name) if value is None else value
        for name, value in parsed(declared).items()
    }
    if missing := [name for name, value in values.items() if value is None]:
        raise JobError(
            f"the job takes the environment variable {missing[0]} from here, but it is not set: "
            f"export it, or give its value, as in --env {missing[0]}=VALUE"
        )
    return {name: value or "" for name, value in values.items()}


def is_allowed(name: str) -> bool:
    """Return whether a job may declare a variable with this name."""
    return bool(_NAME.fullmatch(name)) and name not in _RESERVED


def check(values: Mapping[str, str]) -> None:
    """Raise `JobError` for invalid, reserved or oversized variables, without showing a value."""
    for number, (name, value) in enumerate(values.items(), 1):
        # The error omits the invalid name, because it may be a misplaced secret.
        if not (isinstance(name, str) and _NAME.fullmatch(name)):
            raise JobError(
                f"environment variable number {number} of the job has no valid name: use letters, "
                "digits and '_', and don't begin with a digit"
            )
        if name in _RESERVED:
            raise JobError(f"a job can't set the environment variable {name}: {_RESERVED[name]}")
        if re.search("[\0\ud800-\udfff]", value):
            raise JobError(f"the environment variable {name} must be UTF-8 without a zero byte")
    if (size := sum(len(f"{name}={values[name]}".encode()) for name in values)) > TOTAL_LIMIT:
        raise JobError(
            f"the job's environment variables have {size:,} bytes, at most {TOTAL_LIMIT:,} are "
            "allowed: send large data as a side file"
        )


@contextlib.contextmanager
def applied(values: Mapping[str, str]) -> Iterator[None]:
    """Set variables in this process during the block."""
    before = {name: os.environ.get(name) for name in values}
    os.environ.update(values)
    try:
        yield
    finally:
        for name, value in before.items():
            os.environ.pop(name, None)
            if value is not None:
                os.environ[name] = value


def fingerprint(values: Mapping[str, str]) -> str:
    """Return a digest of all names and values, or "" if there are none.

    The digest is deliberately slow (scrypt, RFC 7914), to make guessing secrets from it slow.

    >>> fingerprint({"A": "1"}) == fingerprint({"A": "1"}) != fingerprint({"A": "2"})
    True
    """
    return _slow_digest(json.dumps(values, sort_keys=True)) if values else ""


@functools.lru_cache(16)
def _slow_digest(text: str) -> str:
    return hashlib.scrypt(text.encode(), salt=b"mapreduce env", n=1 << 14, r=8, p=1, dklen=32).hex()


def set_by_program() -> tuple[str, ...]:
    """Return the variables that this process has set since it began, and that `env` accepts."""
    changed = os.environ.copy().items() - variables_at_start().items()
    return tuple(sorted(name for name, _ in changed if is_allowed(name)))
