"""The rules of top-level folders: who may write there, and how much.

    access:folders    JSON, {"/NAME": rule}; a cleared rule is kept as an empty rule
    access:sizes      JSON, {"/NAME": bytes}, as last measured by `dynamo.files.catalog.census`

Nodes enforce the rules (`dynamo.net.server.folder_guard`). Clients check them too, so that nothing
is uploaded or half moved before a refusal.
"""

import time
from collections.abc import Callable, Collection, Iterable, Mapping
from contextlib import suppress
from typing import NamedTuple, TypeVar
from weakref import WeakKeyDictionary

import msgspec

from dynamo import sizes, users
from dynamo.errors import (
    UNDECODABLE,
    CorruptData,
    DynamoError,
    NotPermitted,
    OverQuota,
    RequestError,
    Unreachable,
)
from dynamo.files.catalog import contents, keys, sharing
from dynamo.files.catalog.calls import Errors
from dynamo.files.manifest import Manifest
from dynamo.files.paths import is_path
from dynamo.keyfiles import Role
from dynamo.own_keys import FOLDER_RULES, FOLDER_SIZES
from dynamo.store import Reading, Store
from dynamo.update import update

RULES = FOLDER_RULES
SIZES = FOLDER_SIZES
"""The key of the folders' measured sizes. As with `RULES`, only administrators may write it."""

FRESH_S = 1.0
"""How long nodes and clients cache the folder rules."""
NAME_CHARACTERS = 200
"""The maximum length of the name of a folder with a rule.

The key of a deleted file contains only the beginning of its path, which must include the folder.
"""
WARNING_SHARE = 0.8
"""The fraction of its quota at which a folder causes a warning."""

Value = TypeVar("Value")


class Rule(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The owner, writers and quota of a top-level folder.

    Without an owner or writers, all users may write. `changed_at` is a Unix time.
    """

    owner: str = ""
    writers: tuple[str, ...] = ()
    quota_bytes: int | None = None
    changed_at: float = 0.0

    @property
    def people(self) -> list[str]:
        """The users who may write in the folder, the owner first."""
        return list(dict.fromkeys(filter(None, (self.owner, *self.writers))))

    @property
    def is_empty(self) -> bool:
        return not self.people and self.quota_bytes is None


class Folders(NamedTuple):
    """The rule and the last measured size of each top-level folder that has a rule.

    >>> folders = Folders({"/lab": Rule(owner="ann", quota_bytes=1000)}, {"/lab": 900})
    >>> [bool(folders.not_permitted(name, "/lab/notes")) for name in ("ann", "bo")]
    [False, True]
    >>> folders.over_quota("/lab/notes"), folders.warnings()
    (None, ['/lab of ann has 900 B, 90% of its quota of 1000 B'])
    """

    rules: Mapping[str, Rule]
    used_bytes: Mapping[str, int]

    def is_guarded(self, path: str) -> bool:
        """Return whether only certain users may write `path`."""
        rule = self.rules.get(top_of(path))
        return bool(rule and rule.people)

    def not_permitted(self, user: str, path: str) -> NotPermitted | None:
        """Return the error if `user`, a non-administrator, may not change `path`, or else None."""
        folder = top_of(path)
        if not self.is_guarded(path) or user in self.rules[folder].people:
            return None
        return NotPermitted(
            f"{user} may not write in {folder}, only {', '.join(self.rules[folder].people)}; use "
            f"another folder, or ask an administrator for `dynamo folder {folder} --allow {user}`"
        )

    def over_quota(self, path: str) -> OverQuota | None:
        """Return the error if the folder of `path` has reached its quota, or else None."""
        folder = top_of(path)
        rule = self.rules.get(folder)
        used_bytes = self.used_bytes.get(folder, 0)
        if not rule or rule.quota_bytes is None or used_bytes < rule.quota_bytes:
            return None
        return OverQuota(
            f"{folder} has reached its quota of {_format_size(rule.quota_bytes)}: it had "
            f"{_format_size(used_bytes)} when it was last measured; delete files there and wait "
            f"for the next measurement, or ask an administrator for `dynamo folder {folder} "
            "--quota SIZE`"
        )

    def rule_left_behind(self, folder: str, target: str) -> str:
        """Return a warning if the rule of a moved `folder` does not apply at `target`, or ""."""
        rule = self.rules.get(folder)
        top = top_of(target)
        there = self.rules.get(top, Rule())
        if not rule or (rule.people, rule.quota_bytes) == (there.people, there.quota_bytes):
            return ""
        options = [f"--owner {rule.owner}"] if rule.owner else []
        options += [f"--allow {writer}" for writer in rule.writers]
        options += [] if rule.quota_bytes is None else [f"--quota {rule.quota_bytes}"]
        return (
            f"the rule of {folder} does not move with the folder; an administrator can set the "
            f"same rule for {top} with `dynamo folder {top} {' '.join(options)}`"
        )

    def warnings(self) -> list[str]:
        """Return a warning for each folder that is near its quota or has reached it."""
        lines = []
        for folder, rule in sorted(self.rules.items()):
            used_bytes = self.used_bytes.get(folder, 0)
            quota_bytes = rule.quota_bytes
            if quota_bytes and used_bytes >= WARNING_SHARE * quota_bytes:
                whose = f" of {rule.owner}" if rule.owner else ""
                effect = ": writes there fail" if used_bytes >= quota_bytes else ""
                lines.append(
                    f"{folder}{whose} has {sizes.shown(used_bytes)}, "
                    f"{100 * used_bytes // quota_bytes}% of its quota of "
                    f"{sizes.shown(quota_bytes)}{effect}"
                )
        return lines


NO_RULES = Folders({}, {})


def _format_size(size_bytes: int) -> str:
    return sizes.shown(size_bytes) + (f" ({size_bytes:,} bytes)" if size_bytes >= 1024 else "")


def top_of(path: str) -> str:
    """Return the first component of a path, which determines the rule that applies.

    >>> top_of("/lab/2024/notes"), top_of("/lab")
    ('/lab', '/lab')
    """
    end = path.find("/", 1)
    return path if end < 0 else path[:end]


# In the store ------------------------------------------------------------------------------------


def load(values_of: Callable[[str], Collection[bytes]]) -> Folders:
    """Load the folders' rules and sizes, using `values_of` to read each key.

    Raises `CorruptData` if a value can't be decoded.
    """
    rules = {name: rule for name, rule in _merged(values_of(RULES)).items() if not rule.is_empty}
    counts = values_of(SIZES) if rules else ()
    return Folders(rules, next((_decoded(SIZES, value, dict[str, int]) for value in counts), {}))


def read(store: Store) -> Folders:
    return load(lambda key: store.get(key).values)


def change(store: Store, folder: str, changed: Callable[[Rule], Rule]) -> None:
    """Replace the rule of `folder` by `changed(rule)`. It takes effect within `FRESH_S`."""
    check_folder(folder)

    def new_value(reading: Reading) -> bytes:
        rules = _merged(reading.values)
        before = rules.get(folder, Rule())
        changed_at = max(time.time(), before.changed_at + 1e-3)
        rules[folder] = msgspec.structs.replace(changed(before), changed_at=changed_at)
        return msgspec.json.encode(rules)

    update(store, RULES, new_value)


def check_folder(folder: str) -> None:
    """Raise `RequestError` if `folder` can't have a rule."""
    if not is_path(folder) or top_of(folder) != folder or len(folder) > NAME_CHARACTERS:
        raise RequestError(
            f"{folder!r} can't have a rule: name a top-level folder of at most {NAME_CHARACTERS} "
            "characters, such as /lab"
        )
    if folder.startswith("/_"):
        raise RequestError(
            f"{folder!r} can't have a rule: all jobs use folders that begin with _; choose another"
        )


def _merged(values: Iterable[bytes]) -> dict[str, Rule]:
    """Merge sibling values of the rules, keeping the most recently changed rule of each folder."""
    rules: dict[str, Rule] = {}
    for value in values:
        for folder, rule in _decoded(RULES, value, dict[str, Rule]).items():
            if folder not in rules or rule.changed_at > rules[folder].changed_at:
                rules[folder] = rule
    return rules


def _decoded(key: str, value: bytes, kind: type[Value]) -> Value:
    try:
        return msgspec.json.decode(value, type=kind)
    except UNDECODABLE as error:
        raise CorruptData(
            f"the value of {key!r} is not what `dynamo folder` writes ({error}); delete the key, "
            "and set the rules again"
        ) from None


# For clients -------------------------------------------------------------------------------------


class _Known(NamedTuple):
    """A client's cached folder rules and administrators, read at the monotonic time `read_at`."""

    folders: Folders
    admins: Collection[str]
    read_at: float
    is_assumed: bool = False
    """True if the rules could not be read, and `folders` is empty for that reason."""

    def refusals(self, person: str, paths: Iterable[str], adding: bool) -> Errors:
        errors: Errors = {}
        for path in paths if self.folders.rules else ():
            refused = None if person in self.admins else self.folders.not_permitted(person, path)
            if error := refused or (self.folders.over_quota(path) if adding else None):
                errors[path] = error
        return errors


_known: WeakKeyDictionary[Store, _Known] = WeakKeyDictionary()


def warnings(store: Store) -> list[str]:
    """Return the folders' quota warnings, or none if the rules can't be read within `FRESH_S`."""
    return _cached_rules(store).folders.warnings()


def rules_left_behind(store: Store, moved: Mapping[str, str]) -> list[str]:
    """Return a warning for each moved folder whose rule does not apply at its new path.

    `moved` maps old paths to new paths.
    """
    known = _cached_rules(store).folders
    return list(filter(None, (known.rule_left_behind(*move) for move in moved.items())))


def refusals(store: Store, paths: Iterable[str], *, adding: bool = True) -> Errors:
    """Return an error for each of `paths` that the store's user may not change.

    Quotas are checked only if `adding` is true. In a task, raises `DynamoError` if the rules
    can't be read, because nodes don't enforce the rules on writes with the servers' key.
    """
    known = _cached_rules(store)
    if known.is_assumed and users.acting_for():
        known = _ask_for_task(store)
        _known[store] = known
    return known.refusals(store.person, paths, adding)


def check(store: Store, paths: Iterable[str], *, adding: bool = True) -> None:
    """Raise `NotPermitted` or `OverQuota` if the store's user may not change one of `paths`."""
    for error in refusals(store, paths, adding=adding).values():
        raise error


def check_for(store: Store, person: str, paths: Iterable[str], adding: bool) -> None:
    """Check the folder rules for a server that is about to write on behalf of `person`.

    Unlike `check`, this also raises if the rules can't be read, because nodes don't enforce
    the rules on a server's writes.
    """
    for error in _ask(store, None).refusals(person, paths, adding).values():
        raise error


def protect(store: Store, manifests: Mapping[str, Manifest]) -> None:
    """Protect the chunks of the files in guarded folders from users' writes.

    Errors are ignored, because the periodic `census` adds any missing protection.
    """
    if chunked := {path: file for path, file in manifests.items() if keys.uploads_in([file])}:
        is_guarded = _cached_rules(store).folders.is_guarded
        with suppress(DynamoError):
            guarded = (chunked[path] for path in chunked if is_guarded(path))
            sharing.protect(store, contents.uploads(store, guarded))


def _cached_rules(store: Store) -> _Known:
    """Return the folder rules, which are cached for `FRESH_S`.

    If the rules can't be read within that time, the result is empty and `is_assumed`.
    """
    if not store.person:  # a cluster without credentials has no users, and so no rules
        return _Known(NO_RULES, (), 0.0)
    known = _known.get(store)
    if known is None or time.monotonic() > known.read_at + FRESH_S:
        try:
            known = _ask(store, FRESH_S)
        except DynamoError:
            known = _Known(NO_RULES, (), time.monotonic(), is_assumed=True)
        _known[store] = known
    return known


def _ask_for_task(store: Store) -> _Known:
    """Read the rules with the client's full timeout, or raise an error that explains the read."""
    try:
        return _ask(store, None)
    except CorruptData:
        raise
    except DynamoError as error:
        raise Unreachable(
            f"a task can't change files while the folder rules can't be read: {error}"
        ) from error


def _ask(store: Store, timeout_s: float | None) -> _Known:
    def values_of(key: str) -> tuple[bytes, ...]:
        return store.get(key, timeout_s=timeout_s).values

    began_at = time.monotonic()
    folders = load(values_of)
    everyone = users.decode(values_of(users.KEY)).values() if folders.rules else ()
    admins = {user.name for user in everyone if user.role is Role.ADMIN and not user.revoked_at}
    return _Known(folders, {*admins, Role.SERVER.value}, began_at)
