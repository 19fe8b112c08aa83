"""Refuses a job whose tasks would miss the program's configuration of a client.

A client that can't be pickled is created again by each task's import. Its state is too varied to be
compared, so only the settings that decide where its requests go, and as whom, are checked.
"""

import contextlib
import inspect
from collections.abc import Iterable
from types import ModuleType
from typing import Any

from mapreduce.engine.usercode.own_modules import fresh_import
from mapreduce.engine.usercode.own_modules.search import namespace
from mapreduce.engine.usercode.own_modules.value_file import Contents, Variable
from mapreduce.engine.usercode.walk import attributes_of
from mapreduce.errors import JobError


def check(contents: Contents) -> None:
    """Raise `JobError` if the program has changed a setting of a client that the tasks use.

    A setting may also differ because of `env`, or because each import computes another value. A
    fresh import with the program's environment shows that.
    """
    own = of_variables(contents.clients)
    different = [
        (variable, key)
        for variable, settings in own.items()
        for key in sorted(settings.keys() | contents.clients[variable].keys())
        if key.partition("[")[0] in settings.keys() & contents.clients[variable].keys()
        and settings.get(key) != contents.clients[variable].get(key)
    ]
    if not different:
        return
    fresh = fresh_import.trees(contents, of_variables, tuple(contents.clients))
    for variable, key in different:
        if variable in fresh and fresh[variable].get(key) == own[variable].get(key):
            raise JobError(
                f"the program has changed {''.join(variable).replace(':', '.')}{key}, but tasks "
                "import that module anew, and the client can't be pickled for them: create and "
                "configure the client in a function with @mapreduce.per_process"
            )


def of_variables(variables: Iterable[Variable]) -> dict[Variable, dict[str, str]]:
    """Return the settings of the clients in the variables whose modules are imported."""
    owners = ((variable, namespace(variable[0])) for variable in variables)
    return {
        variable: settings_in(attributes_of(owner).get(variable[1]))
        for variable, owner in owners
        if owner is not None
    }


def settings_in(value: Any) -> dict[str, str]:
    """Return the settings of a client, or of the clients that are attributes of an object."""
    if issubclass(type(value), ModuleType | type):  # Their variables are examined separately.
        return {}
    parts = {"": value} | {f".{name}": part for name, part in attributes_of(value).items()}
    settings = {}
    for path, part in parts.items():
        with contextlib.suppress(Exception):  # an object's own methods may raise anything
            if type(part).__name__.endswith("sessionmaker"):
                settings[f"{path}.bind"] = str(part.kw.get("bind"))
            if inspect.getattr_static(part, "base_url", None) is not None:
                settings[f"{path}.base_url"] = str(part.base_url)
            if inspect.getattr_static(part, "headers", None) is not None:
                headers = {f"[{name!r}]": str(text) for name, text in part.headers.items()}
                settings |= {f"{path}.headers{key}": text for key, text in headers.items()}
                settings[f"{path}.headers"] = ""  # A client without headers is a client too.
    return settings
