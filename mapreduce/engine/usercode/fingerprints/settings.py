"""The settings of a process that change what the same code computes."""

import ast
import hashlib
import linecache
import os
import sys
from collections.abc import Collection, Mapping
from importlib import import_module
from types import ModuleType
from typing import Any

from mapreduce.engine.usercode.fingerprints.origins import Modules
from mapreduce.engine.usercode.fingerprints.reach import Reach
from mapreduce.engine.usercode.settings import sending
from mapreduce.engine.usercode.settings.table import LOCALE, SETTINGS
from mapreduce.engine.usercode.shipping.ownership import NO_LIBRARIES, is_own_file


def ingredients(reach: Reach, *, has_executables: bool) -> dict[str, str]:
    """Return the process settings, such as time zone and locale, that can affect results."""
    effects = of_process()
    if has_executables:  # Programs such as `sort` depend on the locale variables.
        for name, text in sorted(os.environ.items()):
            if name.startswith(("LANG", "LC_")):
                effects[LOCALE] += f" {name}={text}"
    return {
        **effects,
        "the seed of hash()": _hash_seed(reach),
        **_of_libraries(reach.libraries - NO_LIBRARIES),
    }


def of_process() -> dict[str, str]:
    """Describe each setting of this process that can change a result, by its name."""
    effects = {setting.name: setting.effect() for setting in SETTINGS if setting.effect}
    for name, changes in sending.changes_of_libraries().items():
        reach = Reach(Modules())  # An option of pandas may be a function.
        reach.add(name, changes)
        reach.follow_values()
        effects[name] = hashlib.sha256(ascii(reach.ingredients).encode()).hexdigest()
    return effects


def _hash_seed(reach: Reach) -> str:
    """Return the fingerprint ingredient for the seed of `hash`.

    Task processes share one seed, but with the inline runner each program has its own. The
    exact seed matters if the code calls `hash`, because a key must not go to two partitions.
    """
    if reach.names_in_functions & {"hash", "__hash__"}:
        return str(hash("seed"))
    return "any" if sys.flags.hash_randomization else "that of task processes"


def _of_libraries(libraries: Collection[str]) -> dict[str, str]:
    """Digest the main program's statements that configure `libraries`.

    With the inline runner these affect tasks too. They are assignments to attributes or items,
    and calls whose result is unused, such as `numpy.seterr(...)`.
    """
    main = vars(import_module("__main__"))
    path = main.get("__file__", "")
    if not (libraries and path and is_own_file(path)):
        return {}
    statements: dict[str, list[str]] = {}
    for node in ast.walk(ast.parse("".join(linecache.getlines(path)))):
        match node:
            case ast.Expr(ast.Call() as used) | ast.Assign(
                [ast.Attribute(used) | ast.Subscript(used)]
            ):
                if (library := _library_of(used, main)) in libraries:
                    names = (child.id for child in ast.walk(node) if isinstance(child, ast.Name))
                    values = [
                        main[name]
                        for name in names
                        if isinstance(main.get(name), str | int | float)
                    ]
                    statements.setdefault(library, []).append(f"{ast.dump(node)} {values!a}")
    return {
        f"what the main program sets in {name}": hashlib.sha256(ascii(texts).encode()).hexdigest()
        for name, texts in statements.items()
    }


def _library_of(used: ast.expr, space: Mapping[str, Any]) -> str:
    """Return the top-level module at the start of a chain of attributes and calls, or ""."""
    while isinstance(used, ast.Call | ast.Attribute | ast.Subscript):
        used = used.func if isinstance(used, ast.Call) else used.value
    first = space.get(used.id) if isinstance(used, ast.Name) else None
    name = first.__name__ if isinstance(first, ModuleType) else getattr(first, "__module__", "")
    return str(name).partition(".")[0]
