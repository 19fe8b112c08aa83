"""Collecting the user code that no stage claims, which goes into every stage's fingerprint.

A definition is *claimed* if a stage uses it, if only the main block uses it, or if it defines
the job. An unclaimed definition may still matter, because it may have side effects or a library
may discover it.

The same applies to a top-level statement that is not a definition, such as a function call.
"""

import time
from collections.abc import Sequence, Set
from contextvars import ContextVar
from datetime import date, datetime

from mapreduce.engine.usercode.fingerprints.origins import Module, Modules
from mapreduce.engine.usercode.fingerprints.reach import Reach
from mapreduce.engine.usercode.fingerprints.statements import Running, Statement

_MAKES_JOBS = {"Job", "Dataset", "Step"}
_DAY_S = 86_400
_CLOCKS = {"time", "time_ns", "monotonic", "perf_counter", "now", "utcnow", "today", "strftime"}
_MOMENTS = (int, float, str, date, datetime)
"""The types of a module's start time, which differs in each run but can have no side effects."""


def reach(stages: Sequence[Reach], known: Modules) -> Reach:
    """Return the statements and values that no stage claims, and everything they mention."""
    common = Reach(known)
    claimed = {key for stage in stages for key in stage.counted | stage.factories}
    for space in (module.space for stage in stages for module in stage.modules.values()):
        common.add_module(space)
    done = 0
    while modules := list(common.modules.values())[done:]:
        done += len(modules)
        changing = _changing_libraries(list(common.modules.values()))
        for module in (new for new in modules if new.is_imported):
            own = {name for space, name in claimed if space == id(module.space)}
            _add(common, module, own | _outside_of_tasks(module), changing)
        common.follow_sources()
    return common


def _add(common: Reach, module: Module, claimed: Set[str], changing: Set[str]) -> None:
    timed = (stmt for stmt in module.source.statements if stmt.at_import.calls & _CLOCKS)
    moments = {name for stmt in timed for name in stmt.defines}
    for name in module.names:
        value = module.space.get(name)
        is_time = _is_recent(value) or (name in moments and type(value) in _MOMENTS)
        is_unread = is_time or type(value) is ContextVar
        if name not in claimed and name not in module.submodules and not is_unread:
            common.add_name(module, name)
    for stmt in module.source.statements:
        is_job = not module.job_names.isdisjoint(stmt.defines)
        is_called = is_job and stmt.title in changing  # Tasks call a function that builds the job.
        is_definition = stmt.defines or stmt.subject in module.job_names
        if not is_definition or is_called or _changes(stmt.at_import, changing):
            common.add_statement(module, stmt)


def _is_recent(value: object) -> bool:
    """Return whether a value is a time within the last day, such as the program's start."""
    seconds = value.timestamp() if type(value) is datetime and value.year > 2000 else value
    return type(seconds) is float and 0 <= time.time() - seconds < _DAY_S


def _outside_of_tasks(module: Module) -> set[str]:
    """Return the globals that only serve to define or start the job.

    They include the imports and literals that the job's definition uses, and what the main
    block uses. A function or object passed to the job is not included: if no stage claims it,
    it may reach tasks in a way that this analysis does not understand.
    """
    statements = module.source.statements
    describing = [stmt for stmt in statements if _describes_job(module, stmt)]
    names = _used(statements, _names(describing), {"import", "literal"})
    names |= _used(statements, module.source.in_main_block, {"import", "literal", "function"})
    return names | module.job_names | {name for stmt in describing for name in stmt.defines}


def _describes_job(module: Module, statement: Statement) -> bool:
    makes_job = statement.kind == "function" and bool(_MAKES_JOBS & statement.mentions.names)
    return makes_job or not module.job_names.isdisjoint([*statement.defines, statement.subject])


def _used(statements: Sequence[Statement], names: Set[str], kinds: Set[str]) -> set[str]:
    """Return the names of the definitions of these `kinds` that are reachable from `names`."""
    reached: list[Statement] = []
    left = [stmt for stmt in statements if stmt.kind in kinds]
    while new := [stmt for stmt in left if not names.isdisjoint(stmt.defines)]:
        reached = reached + new
        left = [stmt for stmt in left if stmt not in new]
        names = _names(new)
    return {name for stmt in reached for name in stmt.defines}


def _names(statements: Sequence[Statement]) -> set[str]:
    return {name for stmt in statements for name in stmt.mentions.names}


def _changing_libraries(modules: Sequence[Module]) -> set[str]:
    """Return the names of the functions and classes that may change a library's state."""
    statements = [stmt for module in modules for stmt in module.source.statements]
    names: set[str] = set()
    while new := {stmt.title for stmt in statements if _changes(stmt.when_called, names)} - names:
        names |= new
    return names


def _changes(running: Running, changing: Set[str]) -> bool:
    return running.changes_library or not running.calls.isdisjoint(changing)
