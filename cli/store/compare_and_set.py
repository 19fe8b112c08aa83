"""The commands `dynamo get-current` and `dynamo compare-and-set`."""

import base64
import sys
from pathlib import Path
from typing import Any

import click

from dynamo.cli.common_options import json_option
from dynamo.cli.errors import CommandError
from dynamo.cli.options import config_option, open_store
from dynamo.cli.store.dashed_values import DashedValues, value_of
from dynamo.cli.store.request_options import request_options
from dynamo.cli.views import show
from dynamo.config import ClusterConfig
from dynamo.errors import Conflict, OutcomeUnknown
from dynamo.system import atomic
from dynamo.values.register import is_version

ABSENT = "absent"
"""The version of a key without a value."""
EXIT_CODES = {"conflict": 3, "unknown": 4}


@click.command("get-current", cls=DashedValues)
@click.argument("key")
@click.option(
    "-o",
    "--output",
    type=click.Path(dir_okay=False, path_type=Path),
    help="Write the value to this file, and print only the version. If the key has no value, the "
    "file is empty.",
)
@request_options("timeout_s")
@json_option
@config_option
def get_current(
    key: str, output: Path | None, as_json: bool, config: ClusterConfig, request: dict[str, Any]
) -> None:
    """Print a line with the version of KEY, for compare-and-set, and then its value.

    A key without a value has the version `absent`. A majority of the key's owners must answer.

    Use this command after a compare-and-set whose outcome was unknown. Once the command has
    returned, that write has either taken effect or never will.

    \b
    Examples:
      dynamo get-current lock
      version=$(dynamo get-current settings -o settings.json)
    """
    _check_plain(key)
    with open_store(config) as store:
        current = store.get_current(key, settle=True, **request)
    if len(current.values) > 1:
        warning = f"warning: plain puts have left {key!r} with siblings; this is the newest"
        click.echo(warning, err=True)
    if output:
        with atomic.overwrite(output) as file:
            file.write(current.value or b"")
    described = {"version": current.version, **_described(current.value)}
    show.answer(as_json, described, [current.version or ABSENT])
    if current.value and not (output or as_json):
        needs_newline = sys.stdout.isatty() and not current.value.endswith(b"\n")
        click.echo(current.value, nl=needs_newline)


@click.command("compare-and-set", cls=DashedValues)
@click.argument("key")
@click.argument("version")
@click.argument("value", required=False)
@click.option("--delete", is_flag=True, help="Delete the key, instead of storing a VALUE.")
@request_options("ttl_s", "timeout_s")
@json_option
@config_option
def compare_and_set(
    key: str,
    version: str,
    value: str | None,
    delete: bool,
    as_json: bool,
    config: ClusterConfig,
    request: dict[str, Any],
) -> None:
    """Store VALUE under KEY if the key still has VERSION, and print its new version.

    VERSION is `absent`, or what this command or get-current has printed. Of all callers that expect
    one version, at most one succeeds. VALUE is a string, - for standard input, or @FILE.

    \b
    Examples:
      mine=$(dynamo compare-and-set lock absent ann --ttl 30s)
      mine=$(dynamo compare-and-set lock $mine ann --ttl 30s)
      dynamo compare-and-set lock $mine --delete

    The exit code is 0 if the key was written, 2 for an error in the command, 3 if the key has
    another version and nothing was written, and 4 if the outcome is unknown. The outcome is also
    unknown after Ctrl-C. In both cases, run get-current to find out.
    """
    _check_plain(key)
    if version != ABSENT and not is_version(version):
        raise click.UsageError(f"VERSION is `{ABSENT}` or what get-current prints, not {version!r}")
    if delete == (value is not None):
        raise click.UsageError("give either a VALUE or --delete")
    if delete and "ttl_s" in request:
        raise click.UsageError("--ttl is for a VALUE, not for --delete")
    expected = None if version == ABSENT else version
    new = None if value is None else value_of(value)
    with open_store(config) as store:
        try:
            written = store.compare_and_set(key, expected, new, **request)
        except Conflict:
            why = f"{key!r} does not have the version {version}; nothing was written"
            raise _failure("conflict", why, as_json) from None
        except OutcomeUnknown as error:
            why = str(error).replace("`get_current`", "`dynamo get-current`")
            raise _failure("unknown", why, as_json) from error
    show.answer(as_json, {"outcome": "written", "version": written}, [written or ABSENT])


def _failure(outcome: str, message: str, as_json: bool) -> CommandError:
    show.answer(as_json, {"outcome": outcome}, [])
    return CommandError(message, EXIT_CODES[outcome])


def _check_plain(key: str) -> None:
    if key.startswith("/"):
        raise click.UsageError(
            f"{key!r} names a file, and this command is for plain keys; to create a file only if "
            "it is missing, use the mode `xb` in fsspec, or a conditional write in S3"
        )


def _described(value: bytes | None) -> dict[str, str | None]:
    """Return a value's JSON fields: its base64, and its text if it is valid UTF-8."""
    if value is None:
        return {"value": None, "base64": None}
    try:
        text = value.decode()
    except UnicodeDecodeError:
        text = None
    return {"value": text, "base64": base64.b64encode(value).decode()}
