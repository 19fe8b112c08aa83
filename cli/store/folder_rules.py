"""`dynamo folder`: sets and lists the owners, writers and quotas of top-level folders."""

import time
from collections.abc import Iterable
from typing import Any

import click
from msgspec.structs import replace

from dynamo import keyfiles, sizes, users
from dynamo.cli.common_options import json_option
from dynamo.cli.options import config_option, open_store
from dynamo.cli.views import show
from dynamo.config import ClusterConfig
from dynamo.errors import DynamoError, NotPermitted, RequestError
from dynamo.files.catalog import census, folders
from dynamo.files.catalog.folders import Folders, Rule
from dynamo.store import Store

CELLS: show.Cells = {
    "folder": lambda entry: entry["folder"],
    "owner": lambda entry: entry["owner"],
    "writers": lambda entry: " ".join(entry["writers"]) or ("" if entry["owner"] else "(all)"),
    "used": lambda entry: show.size(entry["used_bytes"]),
    "quota": lambda entry: show.size(entry["quota_bytes"]),
}


@click.command()
@click.argument("name", required=False, metavar="[/FOLDER]")
@click.option("--owner", metavar="NAME", help="Set the owner; '' removes it.")
@click.option("--allow", multiple=True, metavar="NAME", help="Add a writer; can be repeated.")
@click.option("--deny", multiple=True, metavar="NAME", help="Remove a writer; can be repeated.")
@click.option(
    "--quota",
    metavar="SIZE",
    help="Limit the folder's size, as in 500GB or 2TiB; `none` removes the limit.",
)
@click.option(
    "--clear",
    is_flag=True,
    help="Remove the owner, the writers and the quota before the other options are applied.",
)
@json_option
@config_option
def folder(
    name: str | None,
    owner: str | None,
    allow: tuple[str, ...],
    deny: tuple[str, ...],
    quota: str | None,
    clear: bool,
    as_json: bool,
    config: ClusterConfig,
) -> None:
    """Show the owners, writers and quotas of top-level folders, or change those of FOLDER.

    If a folder has an owner or writers, only they and administrators can write, delete, move and
    restore its files. Everyone can read them. Other folders are shared by all users. A change needs
    the role admin; the folder need not exist.

    \b
    Examples:
      dynamo folder
      dynamo folder /ann --owner ann --quota 500GB
      dynamo folder /ann --allow bo
      dynamo folder /scratch --quota 2TB
      dynamo folder /ann --clear
    """
    is_change = bool(owner is not None or allow or deny or quota is not None or clear)
    if is_change and name is None:
        raise click.UsageError("name the folder, as in: dynamo folder /ann --owner ann")
    name = name and (name.rstrip("/") or name)
    if name is not None:
        folders.check_folder(name)
    fields: dict[str, Any] = {} if owner is None else {"owner": owner}
    fields |= {} if quota is None else {"quota_bytes": _quota_bytes(quota)}

    def changed(before: Rule) -> Rule:
        rule = replace(Rule() if clear else before, **fields)
        writers = {*rule.writers, *allow}
        for person in set(deny) - (writers - {rule.owner}):
            why = "its owner: use --owner" if person == rule.owner else "not one of its writers"
            raise RequestError(f"{name} was not changed: {person} is {why}")
        rule = replace(rule, writers=tuple(sorted(writers.difference(deny))))
        if deny and not rule.people:
            raise RequestError(
                f"{name} was not changed: without any writer all users could write there; name an "
                "--owner too, or use --clear to share it"
            )
        return rule

    with open_store(config) as store:
        if name and is_change:
            _check_admin(config)
            _check_people(store, filter(None, (owner, *allow)))
            was_guarded = folders.read(store).is_guarded(name)
            folders.change(store, name, changed)
            _take_effect(store, name)
        state = folders.read(store)
    if name and is_change and state.is_guarded(name) and not was_guarded:
        _say_who_may_write(name, state.rules[name])
    entries = [_entry(state, path) for path in ([name] if name else sorted(state.rules))]
    nothing = "no folder has a rule: all users may write everywhere"
    show.answer(as_json, entries, [show.table(CELLS, entries) if entries else nothing])


def _say_who_may_write(name: str, rule: Rule) -> None:
    text = f"from now on only {', '.join(rule.people)} and administrators can write in {name}"
    if name in ("/uploads", "/tmp"):
        text += "; the jobs of others need this folder, and will fail"
    click.echo(text, err=True)


def _quota_bytes(text: str) -> int | None:
    try:
        return None if text == "none" else sizes.parse(text)
    except ValueError as error:
        raise click.BadParameter(f"{error}, or none", param_hint="--quota") from None


def _check_admin(config: ClusterConfig) -> None:
    key = keyfiles.chosen()
    if key is None:
        raise RequestError(
            f"folder owners and quotas need keys, and {config.path} has none; "
            "run `mapreduce keys init`"
        )
    if not key.role.includes(keyfiles.Role.ADMIN):
        raise NotPermitted(
            f"{key.name} ({key.role}) may not change a folder's rule: that needs the role admin"
        )


def _check_people(store: Store, names: Iterable[str]) -> None:
    known = {user.name for user in users.everyone(store) if user.can_write and not user.revoked_at}
    for name in sorted(set(names) - known):
        raise RequestError(
            f"{name} has no key that may write, so nothing was changed; `mapreduce keys list` "
            f"lists all keys, and `mapreduce keys add {name}` makes one"
        )


def _take_effect(store: Store, name: str) -> None:
    """Measure a folder's usage, protect its chunks, and wait until all nodes see the new rule."""
    try:
        census.take(store, [name])
    except DynamoError as error:
        click.echo(
            f"warning: the rule is stored, but the size of {name} could not be measured, or the "
            "chunks of its files could not be protected; a node will do that as soon as it can: "
            f"{error}",
            err=True,
        )
    time.sleep(folders.FRESH_S)


def _entry(state: Folders, name: str) -> dict[str, Any]:
    rule = state.rules.get(name, Rule())
    return {
        "folder": name,
        "owner": rule.owner or None,
        "writers": list(rule.writers),
        "used_bytes": None if rule.is_empty else state.used_bytes.get(name),
        "quota_bytes": rule.quota_bytes,
    }
