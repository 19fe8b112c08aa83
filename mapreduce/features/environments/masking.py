"""Hides the values of a job's environment variables, which may be secrets, in task messages.

Text leaves a task in four ways, and each is masked in one place:

    its result                  `result`, where the attempt ends (`executor.handlers`)
    its error                   `secrets.masked_error`, where it becomes text (`executor.child`)
    its status                  by the executor
    what it prints              by the executor, or else by the module `masked_output`
"""

import functools
import sys
from collections.abc import Callable, Collection, Mapping
from typing import TypeVar

import msgspec
from msgspec.structs import replace

from mapreduce.engine.plan import options
from mapreduce.engine.plan.notes import Note
from mapreduce.engine.plan.specs import StepSpec
from mapreduce.engine.usercode.secrets import MASK, MIN_LENGTH, is_short, masked, masked_ours
from mapreduce.features.outcomes import FullResult, Outcome

S = TypeVar("S", bound=msgspec.Struct)


def masked_step(step: StepSpec, env: Mapping[str, str]) -> StepSpec:
    """Mask the values of `env` in the names of a `Job`'s code, which all users can read.

    The name of a callable object is its `repr`, which may show its arguments.
    """
    for field in options.names(options.StepOptions, is_code=True):
        name = getattr(step, field)
        if isinstance(name, str) and not name.isidentifier():
            step = replace(step, **{field: masked_ours(name, env)})
    return step


def counter_name(name: str, env: Mapping[str, str]) -> str:
    """Mask the values of `env` in a counter's name. Counters with equal results are added up."""
    return masked(name, env) if env and isinstance(name, str) else name


def counter_warnings(names: Collection[str], env: Mapping[str, str]) -> tuple[Note, ...]:
    """Return a warning if masking changes a counter's name, because programs read counters."""
    if not env:
        return ()
    renamed = {counter_name(name, env) for name in names}.difference(names)
    if not renamed:
        return ()
    text = (
        f"names of counters, such as {min(renamed)!r}, contained the value of an environment "
        "variable and were masked. Counters whose masked names are equal were added up: rename "
        "them, or pass the value with --set"
    )
    return (Note(topic="warning", text=text, subject="masked counters"),)


def result(done: FullResult, env: Mapping[str, str]) -> FullResult:
    """Mask the values of `env` in the keys, notes and source lines of a task's result.

    Counters are not masked here, because a value such as "input" would rename built-in counters.
    """
    if not env:
        return done
    users = functools.partial(masked, env=env)
    ours = functools.partial(masked_ours, env=env)
    return replace(
        done,
        largest_key=done.largest_key and _changed(done.largest_key, key=users),
        heavy_keys=tuple(_changed(heavy, key=users) for heavy in done.heavy_keys),
        skipped=tuple(
            _changed(record, position=users, item=users, error=ours) for record in done.skipped
        ),
        notes=tuple(_changed(note, text=ours, subject=ours) for note in done.notes),
        sightings={
            key: _changed(seen, complaint=ours, name=ours) for key, seen in done.sightings.items()
        },
        profile=tuple(_changed(line, source=ours) for line in done.profile),
    )


def outcome(ended: Outcome, env: Mapping[str, str]) -> Outcome:
    """Mask the values of `env` in an attempt's printed output, error and result.

    The child process has masked the error and result already, but the executor adds to them.
    """
    if not env:
        return ended
    return replace(
        ended,
        result=ended.result and result(ended.result, env),
        error=masked_ours(ended.error, env),
        output=masked(ended.output, env),
    )


def warn_of_short(env: Mapping[str, str]) -> None:
    """Print a warning for each variable whose value is too short to be masked safely.

    The warning is not a note of the run, because other users can read those.
    """
    for name, value in env.items():
        if is_short(value):
            _warn_once(name)


@functools.cache
def _warn_once(name: str) -> None:
    print(
        f"warning: the value of {name} has fewer than {MIN_LENGTH} characters. Logs, errors and "
        f"counter names show {MASK} for every word that equals it, which may reveal the value; "
        "use a longer value for a secret, and --set for a setting",
        file=sys.stderr,
    )


def _changed(struct: S, **changes: Callable[[str], str]) -> S:
    return replace(struct, **{name: to(getattr(struct, name)) for name, to in changes.items()})
