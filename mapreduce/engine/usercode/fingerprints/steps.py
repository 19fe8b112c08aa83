"""The fingerprints of a loaded program: for each step, of its map tasks and of its reduce tasks.

This may run user code, so it belongs in a process that may run tasks.
"""

import functools
import pkgutil
import re
import sys
from collections.abc import Callable, Collection, Mapping
from pathlib import Path
from typing import Any, NamedTuple

from mapreduce.api import Mapper, Step, TaskObject
from mapreduce.data.locations import ITEMS
from mapreduce.engine.plan.plan import ExecutionPlan
from mapreduce.engine.plan.specs import OUR_FILES, JobSpec
from mapreduce.engine.shuffle.partial_aggregation import aggregate_of
from mapreduce.engine.usercode.executables.streaming import Executable
from mapreduce.engine.usercode.fingerprints import (
    dependencies,
    libraries,
    named,
    origins,
    sent,
    settings,
    unclaimed,
)
from mapreduce.engine.usercode.fingerprints.mentions import Mentions
from mapreduce.engine.usercode.fingerprints.origins import Modules
from mapreduce.engine.usercode.fingerprints.prints import VARIABLE, CodePrint, StepPrints
from mapreduce.engine.usercode.fingerprints.reach import Reach
from mapreduce.engine.usercode.fingerprints.values import Digests
from mapreduce.engine.usercode.isolation import randomness
from mapreduce.engine.usercode.shipping import loading
from mapreduce.engine.usercode.shipping.loading import Program
from mapreduce.engine.usercode.shipping.source_check import NAMED

Roles = Mapping[str, Any]
"""The user code of one stage, keyed by its field in `Step`, such as "mapper"."""

_ONLY_IN_MAPS = ("mapper", "partitioner", "do_hash")
_TASK = {"task", "get_task_attempt_id"}
# These patterns match Hadoop properties, which executables receive as environment variables.
_TASK_PROPERTY = re.compile(r"task[._](id|attempt|partition)|tip[._]id")
_JOB_PROPERTY = re.compile(r"job[._]name")
_RUN_PROPERTY = re.compile(r"mapred(uce)?[._]job[._]id")


def of_program(
    spec: JobSpec,
    program: Program,
    find_file: Callable[[str], Path],
    missed: Mapping[str, str] | None = None,
) -> tuple[StepPrints, ...]:
    """Return the code fingerprints of all steps.

    The program must come from a `TaskCode` that is still open, before any task has changed it.
    `find_file` returns a side file's local path. `missed` is from `Comparison.missed`: it lists
    the module variables whose values in tasks may differ from the submitting program's.
    """
    return _Job(spec, program, find_file, missed or {}).prints()


def of_definitions(
    spec: JobSpec, names: Collection[str], find_file: Callable[[str], Path]
) -> dict[str, CodePrint]:
    """Return the fingerprint of each class, function or module that tasks have loaded by name.

    `names` are keys of `Reads.definitions`. The job's code must be loaded.
    """
    if not names:
        return {}
    job = _Job(spec, Program((), ()), find_file, {})
    return {name: job.print_of_definition(name) for name in names}


def libraries_of(program: Program) -> dict[str, str]:
    """Return the version of each distribution that a loaded program uses."""
    return libraries.versions_of(reach_of(program).libraries)


def reach_of(program: Program) -> Reach:
    """Return the code and values that are reachable from any of the program's steps."""
    reach = Reach(Modules())
    for number, code in enumerate(_all_code(program)):
        reach.add(str(number), code)
    reach.follow_values()
    return reach


class _Stage(NamedTuple):
    """The map tasks of a step that have one mapper, or its reduce tasks."""

    step: int
    reach: Reach
    executables: list[Executable]


class _Job:
    def __init__(
        self,
        spec: JobSpec,
        program: Program,
        find_file: Callable[[str], Path],
        missed: Mapping[str, str],
    ) -> None:
        self._spec = spec
        self._missed = missed
        self._program = program
        executables = (code for code in _all_code(program) if isinstance(code, Executable))
        self._files = sent.SentFiles(spec.files, find_file, executables)
        self._seeds = randomness.common_seeds(spec)
        self._versions = functools.cache(libraries.ingredients)
        self._modules = Modules(spec.code.job)
        self._named = named.Files(spec)
        self._declared = dependencies.ingredients(spec.depends_on)

    def prints(self) -> tuple[StepPrints, ...]:
        steps = range(len(self._program.steps))
        maps = list(map(self._maps, steps))
        reduces = list(map(self._reduce, steps))
        stages = [
            *(stage for by_mapper in maps for stage in by_mapper.values()),
            *filter(None, reduces),
        ]
        common = unclaimed.reach([stage.reach for stage in stages], self._modules)
        loadable = self._loadable(stages)
        return tuple(
            StepPrints(
                {mapper: self._print(stage, common) for mapper, stage in by_mapper.items()},
                self._print(reduce, common) if reduce else CodePrint(),
                loadable=loadable,
            )
            for by_mapper, reduce in zip(maps, reduces)
        )

    def _loadable(self, stages: Collection[_Stage]) -> tuple[str, ...]:
        """Return the definitions that a pickle may refer to, except mappers and reducers."""
        sent_modules = sent.module_names()
        reached = (module.name for stage in stages for module in stage.reach.modules.values())
        classes = [kind for name in {*reached, *sent_modules} for kind in origins.classes_in(name)]
        if self._spec.code.kind == "pickle":
            classes += origins.classes_of_program()
        names = {
            f"{kind.__module__}:{kind.__qualname__}"
            for kind in classes
            if not issubclass(kind, TaskObject) and origins.has_importable_name(kind)
        }
        names.update(f"{name}:" for name in sent_modules if name not in sys.modules)
        return tuple(sorted(names))

    def print_of_definition(self, name: str) -> CodePrint:
        module, _, qualified = name.partition(":")
        reach = Reach(self._modules)
        try:
            if qualified.startswith("/"):
                reach.add_file(module, qualified)
            elif qualified:
                reach.add(name, pkgutil.resolve_name(name))
            elif location := self._modules.location(module):
                reach.add_file(module, location)
        except Exception as error:  # Importing the user's module may raise anything.
            return CodePrint(never=repr(error))
        reach.follow_values()
        reach.follow_sources()
        return self._print(_Stage(0, reach, []), Reach(self._modules))

    def _maps(self, index: int) -> dict[int, _Stage]:
        step = self._program.steps[index]
        plan = ExecutionPlan(self._spec)
        inputs = list(zip(plan.inputs(index, str), plan.input_steps(index)))
        maps = {}
        for number in sorted({spec.mapper for spec, _ in inputs}):
            sources = [spec for spec, writer in inputs if spec.mapper == number and writer is None]
            items = (spec.path for spec in sources if spec.path.startswith(ITEMS))
            in_items = [code for path in items for code in self._files.code_in_items(path)]
            roles = {**self._map_roles(step, number), "code in the items": in_items or None}
            maps[number] = self._stage(index, roles)
        return maps

    def _reduce(self, index: int) -> _Stage | None:
        step = self._program.steps[index]
        roles = {name: getattr(step, name) for name in NAMED if name not in _ONLY_IN_MAPS}
        return None if step.reducer is None else self._stage(index, roles)

    def _map_roles(self, step: Step, mapper: int) -> Roles:
        """Return the code and settings that affect the map tasks of one mapper.

        A named reducer such as "sum" is included because maps do part of its work. Without a
        reducer, maps keep the input's column types if no mapper of the job can change a pair.
        """
        only_copies = all(code in (None, Mapper) for code in self._program.mappers)
        return {
            **{name: getattr(step, name) for name in NAMED},
            "mapper": self._program.mappers[mapper] if mapper else step.mapper,
            "reducer": aggregate_of(step.reducer) if step.reducer else None,
            "keeping of the input's column types": only_copies and not step.reducer,
        }

    def _stage(self, step: int, roles: Roles) -> _Stage:
        reach = Reach(self._modules)
        for name, code in roles.items():
            if code is not None and code is not False:
                reach.add(f"the {name}", code)
        reach.mention(Mentions(texts=frozenset(self._spec.params.values())))
        if self._spec.code.kind == "source":
            # The job file runs in every task process, even if it imports all of the stage's code.
            reach.add_module(vars(sys.modules[loading.MODULE]))
        reach.follow_values()
        reach.follow_sources()
        if reach.looks_up and self._spec.code.kind == "pickle":
            for kind in origins.classes_of_program():
                reach.add_class(kind)
            reach.follow_sources()
        executables = [code for code in roles.values() if isinstance(code, Executable)]
        return _Stage(step, reach, executables)

    def _print(self, stage: _Stage, common: Reach) -> CodePrint:
        """Return a stage's code fingerprint. `common` holds what all stages depend on."""
        reach = stage.reach
        executables = stage.executables
        if reach.never:
            return CodePrint(never=reach.never)
        paths = [*reach.paths, *common.paths]
        texts = reach.texts | common.texts
        try:
            scripts = self._files.scripts_of(executables)
            used = reach.libraries | common.libraries | scripts.imports
            followed = [self._spec.code.filename, *paths, *reach.code_files, *scripts.paths]
            ingredients = {
                **_joined(reach.ingredients, common.ingredients),
                **self._files.ingredients(scripts.text, opens_files="file" in reach.names),
                **scripts.ingredients,
                **sent.module_data(),
                **self._versions(frozenset(used)),
                **settings.ingredients(reach, has_executables=bool(executables)),
                **{VARIABLE + name: "?" for name in texts & {*self._spec.code.program_variables}},
                **named.variables(texts, scripts.text),
                **self._missed_in(paths),
                **self._declared,
                "the seed of random numbers": Digests(repr).of("", self._seeds[stage.step]),
            }
            side_files = self._files.paths(texts)
            mentioned = self._named.mentioned(texts, followed, scripts.text, side_files)
        except (OSError, SyntaxError) as error:
            return CodePrint(never=str(error))
        properties = " ".join([scripts.text, *reach.texts])
        if _RUN_PROPERTY.search(properties):
            return CodePrint(never="the code reads mapreduce.job.id, which differs in each run")
        if _JOB_PROPERTY.search(properties):
            ingredients["the job's name"] = self._spec.name
        if "argv" in reach.names_in_functions:  # Some reads of a list can't be observed.
            ingredients["`sys.argv`"] = ascii(sys.argv[1:])
        sees_task = bool(_TASK & reach.names or _TASK_PROPERTY.search(properties))
        sees_task |= any(hasattr(type(part), "uses_task_number") for part in reach.objects)
        # `take` marks the last task's output, so the task number matters there too.
        sees_task |= self._spec.steps[stage.step].max_splits > 0
        users = (file for file in self._spec.files if not file.name.startswith(OUR_FILES))
        local = (file.path for file in users if file.path and not file.digest)
        return CodePrint(
            ingredients,
            sees_task=sees_task,
            files=(*dict.fromkeys(paths), *local, *scripts.paths),
            named=mentioned.versions,
            mentions=mentioned.by_string,
            may_read=tuple(sorted({"job", "run"} & reach.names)),
            definitions=tuple(sorted(reach.definitions | common.definitions)),
        )

    def _missed_in(self, paths: Collection[str]) -> dict[str, str]:
        return {
            f"the program's value of {place.replace(':', '.')}": text
            for place, text in self._missed.items()
            if self._modules.location(place.partition(":")[0]) in paths
        }


def _joined(own: Mapping[str, str], common: Mapping[str, str]) -> dict[str, str]:
    return {name: own.get(name, "") + common.get(name, "") for name in {**own, **common}}


def _all_code(program: Program) -> list[Any]:
    return [*program.mappers, *(getattr(step, name) for step in program.steps for name in NAMED)]
