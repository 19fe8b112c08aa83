"""Describes, in the submitting program, the variables of the modules that tasks import."""

import itertools
import sys
from collections.abc import Collection, Iterable, Mapping
from contextlib import ExitStack
from pathlib import Path
from typing import Any

from mapreduce.engine.plan.specs import Compared
from mapreduce.engine.usercode.isolation import open_files
from mapreduce.engine.usercode.own_modules import env_reads, private_files
from mapreduce.engine.usercode.own_modules.search import Search
from mapreduce.engine.usercode.shipping.ownership import location_of
from mapreduce.engine.usercode.shipping.stored_code import secrets_in
from mapreduce.engine.usercode.walk import cache_in


def compared(
    code: Collection[Any],
    by_value: Collection[str],
    *,
    subclasses: list[type],
    sent: Collection[str],
    env: Mapping[str, str],
    run_ends: ExitStack | None = None,
) -> Compared:
    """Return the checksums of the module variables that are reachable from `code`.

    The modules in `by_value` are skipped, because tasks don't import them. `sent` names the
    top-level modules that tasks import from a different folder. If tasks share the program's disk,
    pass `run_ends`: the values themselves are then written to a file, which that stack deletes.
    The classes that tasks may find with `__subclasses__` are added to `subclasses`.
    """
    if caches := {cached for cached in filter(cache_in, code) if cached.__module__ in by_value}:
        from mapreduce.engine.usercode.own_modules import lost_changes  # few jobs need it

        lost_changes.check(code, caches)
    search = Search(code, lambda module: module not in by_value)
    if run_ends is not None and search.modules():
        description = _with_values(search, run_ends, sent, env)
    else:
        description = _with_checksums(search, sent, env)
    subclasses += (kind for kind in search.subclasses() if kind not in subclasses)
    return description


def _with_checksums(search: Search, sent: Collection[str], env: Mapping[str, str]) -> Compared:
    values = search.values()
    if (first := next(values, None)) is None:
        return Compared(modules=search.modules())
    from mapreduce.engine.usercode.own_modules import checksums, env_flow  # slow to import

    # Mask secrets, because any user can read a checksum and could use it to confirm a guess.
    secrets = secrets_in(env)
    sums = {
        place: checksums.checksum(value, secrets, search.enter)
        for place, value in itertools.chain([first], values)
    }
    modules = {place.partition(":")[0] for place in sums}
    caches = search.caches()
    assigned = search.assigned()
    left_out = search.with_named_attributes()
    from_env = env_flow.derived(env_reads.changed(env), {})
    places = [
        place
        for place in sums
        if place not in left_out
        and _name_of(place) not in caches
        and not env_flow.includes(from_env, place)
    ]
    return Compared(
        checksums={place: sums[place] for place in places},
        assigned=tuple(place for place in places if _name_of(place) in assigned),
        locations=_locations(modules, sent),
        modules=search.modules(),
    )


def _with_values(
    search: Search, run_ends: ExitStack, sent: Collection[str], env: Mapping[str, str]
) -> Compared:
    from mapreduce.engine.usercode.own_modules import program_values  # slow to import

    file, path = run_ends.enter_context(private_files.opened())
    changed_env = env_reads.changed(env)
    answers = run_ends.enter_context(private_files.opened())[1]
    modules = program_values.write(file, path, search, changed_env, answers)
    file.flush()
    values = (value for _, _, value in search.all_variables())
    run_ends.enter_context(open_files.shared_with_tasks(values))
    return Compared(values=path, locations=_locations(modules, sent), modules=search.modules())


def _locations(modules: Iterable[str], sent: Collection[str]) -> dict[str, tuple[str, ...]]:
    tops = {module.partition(".")[0] for module in modules}.intersection(sent)
    paths = {top: location_of(sys.modules[top]) or "" for top in sorted(tops)}
    return {top: tuple(dict.fromkeys([p, str(Path(p).resolve())])) for top, p in paths.items()}


def _name_of(place: str) -> str:
    return place.partition(":")[2].rpartition(".")[2]
