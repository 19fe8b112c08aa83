"""Finds the functions with `per_process(keep=True)` that a run uses, before it has a process.

The search is that of reuse. If it misses a function, the run only loads that result again. For a
function of an installed package, or of a module that only tasks import, any use of that package
counts.
"""

import sys
from collections.abc import Callable
from types import FunctionType
from typing import Any

from mapreduce.engine.usercode.isolation.per_process import kept_function_in
from mapreduce.engine.usercode.shipping.loading import Program
from mapreduce.executor.messages import KeptFunction
from mapreduce.features.reuse.code import origins
from mapreduce.features.reuse.code.steps import reach_of


def described(function: Callable[..., Any]) -> KeptFunction:
    """The same for a function in the program and in a task, also after an edit."""
    named = function if hasattr(function, "__qualname__") else type(function)
    module = str(getattr(named, "__module__", ""))
    name = named.__qualname__
    if not isinstance(function, FunctionType) or origins.is_of_library(function):
        return KeptFunction(f"{module}.{name}")
    if function.__name__ == "<lambda>":
        name += str(function.__code__.co_names)
    return KeptFunction(f"{module}.{name}", package=module.partition(".")[0])


class Uses:
    """What the code of a program reaches."""

    def __init__(self, program: Program) -> None:
        reach = reach_of(program)
        functions = filter(None, map(kept_function_in, reach.all_functions))
        self.names = {described(function).name for function in functions}
        only_in_tasks = (name for name in reach.imports if name not in sys.modules)
        self._unseen = reach.libraries.union(name.partition(".")[0] for name in only_in_tasks)
        """The packages that the search can't look into. To use one is to use all its functions."""

    def __contains__(self, function: KeptFunction) -> bool:
        return function.name in self.names or function.package in self._unseen
