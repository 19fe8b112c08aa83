"""The options of one request: replicas, timeout, time to live, conditions, choice of a sibling.

A command gets them as one dict, `request`, with the keyword arguments of the store's call. Options
that were not given are not in it.
"""

import functools
import re
import runpy
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

import click

from dynamo.errors import RequestError
from dynamo.options import Resolver
from dynamo.system import lookup, shutdown

Command = Callable[..., Any]

UNITS_S = {"ms": 0.001, "": 1.0, "s": 1.0, "m": 60.0, "h": 3600.0, "d": 86400.0}


class Duration(click.ParamType):  # type: ignore[type-arg]  # click 8.1's has none
    """A click type that converts a duration such as "500ms" or "2h" to seconds."""

    name = "duration"

    def convert(
        self, value: Any, param: click.Parameter | None, ctx: click.Context | None
    ) -> float:
        parts = re.fullmatch(r"(\d+\.?\d*|\.\d+)(ms|[smhd]?)", str(value))
        seconds = float(parts[1]) * UNITS_S[parts[2]] if parts else 0.0
        if seconds <= 0:
            self.fail(f"{value!r} is not a duration; write 500ms, 2s, 30m, 1h or 7d", param, ctx)
        return seconds


LAST_WRITE = "last-write"


class ResolverType(click.ParamType):  # type: ignore[type-arg]  # click 8.1's has none
    """A click type that converts `last-write` or FILE.py:FUNCTION to a sibling resolver."""

    name = "resolver"

    def convert(
        self, value: Any, param: click.Parameter | None, ctx: click.Context | None
    ) -> Resolver:
        if value == LAST_WRITE:
            return "last_write"
        file, colon, name = str(value).rpartition(":")
        if not (colon and file and name.isidentifier()):
            self.fail(f"{value!r} is neither {LAST_WRITE} nor FILE.py:FUNCTION", param, ctx)
        if not lookup.is_file(file):
            self.fail(f"no such file: {file}", param, ctx)
        function = self._functions_of(file, param, ctx).get(name)
        if not callable(function):
            self.fail(f"{file} has no function {name}", param, ctx)
        return _with_clear_errors(value, function)

    def _functions_of(
        self, file: str, param: click.Parameter | None, ctx: click.Context | None
    ) -> dict[str, Any]:
        try:
            return runpy.run_path(file, run_name=Path(file).stem)
        except Exception as error:
            self.fail(f"{file} can't be run: {type(error).__name__}: {error}", param, ctx)
        finally:
            shutdown.finalize_user_objects_at_exit()


def _with_clear_errors(name: str, function: Callable[[Sequence[bytes]], Any]) -> Resolver:
    """Wrap a user's resolver so that an exception or a non-bytes result is a `RequestError`."""

    def resolve(values: Sequence[bytes]) -> bytes:
        try:
            value = function(values)
        except Exception as error:
            raise RequestError(f"{name} failed: {type(error).__name__}: {error}") from error
        if not isinstance(value, bytes):
            raise RequestError(f"{name} returned {type(value).__name__}, but must return bytes")
        return value

    return resolve


REPLICAS = click.IntRange(min=1)

OPTIONS = {
    "n": click.option(
        "--n", type=REPLICAS, help="Number of replicas.  [default: replicas in cluster.ini]"
    ),
    "r": click.option(
        "--r",
        type=REPLICAS,
        help="Replicas that must answer a read.  [default: read_quorum in cluster.ini]",
    ),
    "w": click.option(
        "--w",
        type=REPLICAS,
        help="Replicas that must store a write.  [default: write_quorum in cluster.ini]",
    ),
    "timeout_s": click.option(
        "--timeout", "timeout_s", type=Duration(), help="How long to wait, as in 500ms or 2s."
    ),
    "ttl_s": click.option(
        "--ttl", "ttl_s", type=Duration(), help="Time to live, as in 30m, 1h or 7d."
    ),
    "ephemeral": click.option(
        "--ephemeral",
        is_flag=True,
        default=None,
        help="With --ttl: leave no tombstone (deletion record) when the value expires.",
    ),
    "if_absent": click.option(
        "--if-absent",
        is_flag=True,
        default=None,
        help="Store only if KEY has no value (best effort; see compare-and-set).",
    ),
    "resolver": click.option(
        "--resolve",
        "resolver",
        type=ResolverType(),
        metavar=f"{LAST_WRITE} | FILE.py:FUNCTION",
        help="Choose one of several siblings: the newest, or what FUNCTION returns.",
    ),
}
"""The click option for each keyword argument of the store's methods."""


def request_options(*names: str) -> Callable[[Command], Command]:
    """Return a decorator that adds `OPTIONS` to a command and passes them as a `request` dict."""

    def decorate(command: Command) -> Command:
        @functools.wraps(command)
        def gather(**arguments: Any) -> Any:
            request = {name: arguments.pop(name) for name in names}
            specified = {name: value for name, value in request.items() if value is not None}
            if specified.get("ephemeral") and "ttl_s" not in specified:
                raise RequestError("--ephemeral needs --ttl, the time after which the key expires")
            return command(request=specified, **arguments)

        decorated: Command = gather
        for name in reversed(names):
            decorated = OPTIONS[name](decorated)
        return decorated

    return decorate


def refuse_for_files(request: dict[str, Any]) -> None:
    """Raise if a request option is given for a file: a file is many keys."""
    if request:
        names = (name.removesuffix("_s").replace("resolver", "resolve") for name in request)
        options = ", ".join(f"--{name.replace('_', '-')}" for name in names)
        raise click.UsageError(f"{options}: for plain keys only, not for files")
