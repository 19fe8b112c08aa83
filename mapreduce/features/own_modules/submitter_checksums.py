"""Computing, in the submitting program, the checksums of variables in modules that tasks import."""

import os
import sys
from collections.abc import Collection, Iterable, Mapping
from pathlib import Path
from typing import Any

from mapreduce.engine.plan.specs import Compared
from mapreduce.engine.usercode.shipping.ownership import location_of
from mapreduce.engine.usercode.shipping.stored_code import secrets_in
from mapreduce.features.own_modules.checksums import checksum
from mapreduce.features.own_modules.search import Search


def compared(
    code: Iterable[Any], by_value: Collection[str], *, sent: Collection[str], env: Mapping[str, str]
) -> Compared:
    """Return the checksums of the module variables that are reachable from `code`.

    The modules in `by_value` are skipped, because tasks don't import them. `sent` names the
    top-level modules that tasks import from a different folder.
    """
    search = Search(code, lambda module: module not in by_value)
    # Mask secrets, because any user can read a checksum and could use it to confirm a guess.
    secrets = secrets_in(env)
    sums = {place: checksum(value, secrets, search.enter) for place, value in search.variables()}
    modules = {place.partition(":")[0] for place in sums}
    caches = search.caches()
    assigned = search.assigned()
    left_out = search.with_named_attributes()
    from_env = _set_by(env, modules)
    places = [
        place
        for place in sums
        if place not in left_out
        and _path_of(place)[-1] not in caches
        and (place.partition(":")[0], _path_of(place)[0]) not in from_env
    ]
    tops = {module.partition(".")[0] for module in modules}.intersection(sent)
    return Compared(
        checksums={place: sums[place] for place in places},
        assigned=tuple(place for place in places if _path_of(place)[-1] in assigned),
        locations={top: _spellings(location_of(sys.modules[top]) or "") for top in sorted(tops)},
        modules=search.modules(),
    )


def _path_of(place: str) -> list[str]:
    return place.partition(":")[2].split(".")


def _spellings(path: str) -> tuple[str, ...]:
    return tuple(dict.fromkeys([path, str(Path(path).resolve())]))


def _set_by(env: Mapping[str, str], modules: Iterable[str]) -> set[tuple[str, str]]:
    """Return (module, name) for each global that is expected to differ because of `env`."""
    if not (others := [name for name, value in env.items() if os.environ.get(name) != value]):
        return set()
    from mapreduce.features.own_modules import env_reads  # Imported late, as few jobs need it.

    return {(mod, name) for mod in modules for name in env_reads.derived(sys.modules[mod], others)}
