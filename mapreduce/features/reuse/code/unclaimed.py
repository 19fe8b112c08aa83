"""What counts for all stages: all in the user's modules that is not shown to belong to some.

A definition is claimed if a stage uses it, if only the main block does, or if it describes the job.
An unclaimed one may be there for a library that finds it in its own way, or for its side effects.
"""

from collections.abc import Sequence, Set

from mapreduce.features.reuse.code.origins import Module, Modules
from mapreduce.features.reuse.code.reach import Reach
from mapreduce.features.reuse.code.statements import Running, Statement

_MAKES_JOBS = {"Job", "Dataset", "Step"}


def reach(stages: Sequence[Reach], known: Modules) -> Reach:
    """All statements and values that none of the `stages` can claim, with what they mention."""
    common = Reach(known)
    claimed = {key for stage in stages for key in stage.counted | stage.factories}
    for space in (module.space for stage in stages for module in stage.modules.values()):
        common.add_module(space)
    done = 0
    while modules := list(common.modules.values())[done:]:
        done += len(modules)
        changing = _changing_libraries(list(common.modules.values()))
        for module in (one for one in modules if one.is_imported):
            own = {name for space, name in claimed if space == id(module.space)}
            _add(common, module, own | _outside_of_tasks(module), changing)
        common.follow_sources()
    return common


def _add(common: Reach, module: Module, claimed: Set[str], changing: Set[str]) -> None:
    for name in module.names:
        if name not in claimed and name not in module.submodules:
            common.add_name(module, name)
    for one in module.source.statements:
        is_job = not module.job_names.isdisjoint(one.defines)
        is_called = is_job and one.title in changing  # the function that returns the job
        is_definition = one.defines or one.subject in module.job_names
        if not is_definition or is_called or _changes(one.at_import, changing):
            common.add_statement(module, one)


def _outside_of_tasks(module: Module) -> set[str]:
    """The names that describe the job or start it, with the imports and literals that these use,
    and all that the main block uses. A function or an object that the job is given must be claimed
    by a stage: else it has arrived in a way that is not understood."""
    statements = module.source.statements
    describing = [one for one in statements if _describes_job(module, one)]
    names = _used(statements, _names(describing), {"import", "literal"})
    names |= _used(statements, module.source.in_main_block, {"import", "literal", "function"})
    return names | module.job_names | {name for one in describing for name in one.defines}


def _describes_job(module: Module, statement: Statement) -> bool:
    makes_job = statement.kind == "function" and bool(_MAKES_JOBS & statement.mentions.names)
    return makes_job or not module.job_names.isdisjoint([*statement.defines, statement.subject])


def _used(statements: Sequence[Statement], names: Set[str], kinds: Set[str]) -> set[str]:
    """The definitions of these kinds that `names` lead to."""
    found: list[Statement] = []
    left = [one for one in statements if one.kind in kinds]
    while new := [one for one in left if not names.isdisjoint(one.defines)]:
        found = found + new
        left = [one for one in left if one not in new]
        names = _names(new)
    return {name for one in found for name in one.defines}


def _names(statements: Sequence[Statement]) -> set[str]:
    return {name for one in statements for name in one.mentions.names}


def _changing_libraries(modules: Sequence[Module]) -> set[str]:
    """The functions and classes whose call may change the state of a library."""
    statements = [one for module in modules for one in module.source.statements]
    found: set[str] = set()
    while new := {one.title for one in statements if _changes(one.when_called, found)} - found:
        found |= new
    return found


def _changes(running: Running, changing: Set[str]) -> bool:
    return running.changes_library or not running.calls.isdisjoint(changing)
