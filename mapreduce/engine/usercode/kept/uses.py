"""Finds the `per_process(keep=True)` functions that a run uses, before its processes start.

The code is searched in the same way as for reuse fingerprints. If the search misses a
function, the run merely computes that result again. A function in an installed package, or in
a module that only tasks import, is considered used whenever its package is used.
"""

import sys
from collections.abc import Callable
from types import FunctionType
from typing import Any

from mapreduce.engine.usercode.fingerprints import origins
from mapreduce.engine.usercode.fingerprints.steps import reach_of
from mapreduce.engine.usercode.isolation.per_process import kept_function_in
from mapreduce.engine.usercode.kept import KeptFunction
from mapreduce.engine.usercode.shipping.loading import Program


def described(function: Callable[..., Any]) -> KeptFunction:
    """Return a function's identifier, which is the same in every process and survives edits."""
    named = function if hasattr(function, "__qualname__") else type(function)
    module = str(getattr(named, "__module__", ""))
    name = named.__qualname__
    if not isinstance(function, FunctionType) or origins.is_of_library(function):
        return KeptFunction(f"{module}.{name}")
    if function.__name__ == "<lambda>":
        name += str(function.__code__.co_names)
    return KeptFunction(f"{module}.{name}", package=module.partition(".")[0])


class Uses:
    """The set of `per_process(keep=True)` functions that a job's code may call."""

    def __init__(self, program: Program) -> None:
        reach = reach_of(program)
        functions = filter(None, map(kept_function_in, reach.all_functions))
        self.names = {described(function).name for function in functions}
        only_in_tasks = (name for name in reach.imports if name not in sys.modules)
        self._unseen = reach.libraries.union(name.partition(".")[0] for name in only_in_tasks)
        """The used packages that can't be searched. All their functions are assumed to be used."""

    def __contains__(self, function: KeptFunction) -> bool:
        return function.name in self.names or function.package in self._unseen
