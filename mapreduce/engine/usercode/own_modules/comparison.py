"""Compares the values in the modules that a task's process has imported with the program's."""

import sys
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

from mapreduce.engine.plan.notes import Note
from mapreduce.engine.plan.specs import JobSpec
from mapreduce.engine.usercode.own_modules import OWN_MODULES
from mapreduce.engine.usercode.own_modules.checksums import checksum
from mapreduce.engine.usercode.shipping.loading import SentModule
from mapreduce.engine.usercode.shipping.ownership import location_of
from mapreduce.engine.usercode.shipping.stored_code import secrets_in
from mapreduce.engine.usercode.walk import attributes_of

_NAMED = 5
"""How many variables a warning names."""


class Comparison:
    """Finds the module variables that differ between a task process and the submitting program.

    Create it right after loading the job's code. It imports nothing, so a module that only a
    running task imports is compared after that task. A variable is identified by its *place*,
    such as "module:Class.attribute".
    """

    def __init__(self, spec: JobSpec) -> None:
        self._compared = spec.code.compared
        self._secrets = secrets_in(spec.env)
        self._waiting = dict(self._compared.checksums)
        """The program's checksum for each variable whose module is not imported here yet."""
        self._different: list[str] = []
        """The variables whose values differ from the program's, as "module:variable"."""
        self._compare()
        for place in self._compared.assigned:
            self._waiting.pop(place, None)

    def warnings(self) -> tuple[Note, ...]:
        """Return a warning if any variables differ.

        Call this at the end of a task, while the modules that it imported are still loaded.
        """
        self._compare()
        if not self._different:
            return ()
        names = ", ".join(sorted(self._different)[:_NAMED]).replace(":", ".")
        if (more := len(self._different) - _NAMED) > 0:
            names += f" and {more:,} more"
        tops = {place.partition(":")[0].partition(".")[0] for place in self._different}
        sent = ", ".join(sorted(tops & self._compared.locations.keys()))
        text = (
            f"tasks import your modules anew, and don't see the program's value of {names}. Give "
            f"modules_by_value=True{sent and f', and leave {sent} out of modules='}; or, if you "
            "have edited the module, reload it in the program."
        )
        return (Note(topic="warning", text=text, subject=f"{OWN_MODULES} {names}"),)

    def missed(self) -> dict[str, str]:
        """Return a fingerprint ingredient for each variable that differs or is not compared yet.

        A reused task compares nothing, so its fingerprint must change whenever the warning may.
        """
        waiting = {place: str(checksum) for place, checksum in self._waiting.items()}
        return waiting | dict.fromkeys(self._different, "differs")

    def _compare(self) -> None:
        for place in list(filter(_is_imported, self._waiting)):
            if self._differs(place, self._waiting.pop(place)):
                self._different.append(place)

    def _differs(self, place: str, of_program: int) -> bool:
        module, _, path = place.partition(":")
        value: Any = sys.modules[module]
        for name in path.split("."):
            if name not in (attributes := attributes_of(value)):
                return True
            value = attributes[name]
        return all(checksum(value, replaced) != of_program for replaced in self._readings())

    def _readings(self) -> Iterator[Mapping[str, str]]:
        """Yield the alternative string replacements under which a value may match.

        All mask secrets. All but the first also map a sent module's location to its location in
        the program, so that paths derived from `__file__` compare equal.
        """
        yield self._secrets
        for top, locations in self._compared.locations.items():
            if here := top in sys.modules and location_of(sys.modules[top]):
                for there in locations:
                    yield self._secrets | _moved(Path(here).resolve(), there) | _moved(here, there)


def _is_imported(place: str) -> bool:
    module = sys.modules.get(place.partition(":")[0])
    return module is not None and not isinstance(module, SentModule)


def _moved(here: str | Path, there: str) -> dict[str, str]:
    """Map the path `here` and its parent folders to `there` and its parent folders.

    >>> _moved("/run/a.zip/a.py", "/home/ann/shop/a.py")
    {'/run/a.zip/a.py': '/home/ann/shop/a.py', '/run/a.zip': '/home/ann/shop', '/run': '/home/ann'}
    """
    pairs = zip((Path(here), *Path(here).parents[:-1]), (Path(there), *Path(there).parents))
    return {str(local): str(original) for local, original in pairs}
