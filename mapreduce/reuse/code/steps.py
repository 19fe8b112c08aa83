"""The fingerprints of a loaded program: for each step, of its map tasks and of its reduce tasks.

This may run user code, so it belongs in a process that may run tasks.
"""

import contextlib
import functools
import re
import sys
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from typing import Any

from mapreduce.api import Mapper, Step, TaskObject
from mapreduce.data import shuffle
from mapreduce.data.locations import ITEMS
from mapreduce.jobs.plan import Plan
from mapreduce.jobs.specs import JobSpec
from mapreduce.reuse.code import libraries, sent, settings
from mapreduce.reuse.code.reach import Reach, Undigestible
from mapreduce.reuse.code.values import Digests
from mapreduce.reuse.prints import CodePrint, StepPrints
from mapreduce.usercode.executables.streaming import Executable
from mapreduce.usercode.isolation import randomness
from mapreduce.usercode.shipping import loading
from mapreduce.usercode.shipping.loading import Program
from mapreduce.usercode.shipping.source_check import NAMED

Roles = Mapping[str, Any]
"""The code of one kind of tasks, by its field in `Step`."""

_ONLY_IN_MAPS = ("mapper", "partitioner", "do_hash")
_TASK = {"task", "get_task_attempt_id"}
_TASK_PROPERTY = re.compile(r"task[._](id|attempt|partition)|tip[._]id")
_PICKLE_MODULES = {"pickle", "_pickle", "cloudpickle", "dill", "joblib", "shelve"}


def of_program(
    spec: JobSpec, program: Program, find_file: Callable[[str], Path]
) -> tuple[StepPrints, ...]:
    """The fingerprints of all steps. The program is loaded by a `TaskCode` that is still open, and
    no task has changed it. `find_file` gives the local path of a side file."""
    job = _Job(spec, program, find_file)
    while True:
        known = len(sys.modules)
        prints = tuple(map(job.step, range(len(program.steps))))
        if not job.has_imported(known):
            return prints


def libraries_of(program: Program) -> dict[str, str]:
    """Distribution -> version, for the libraries that a loaded program uses."""
    reach = Reach()
    for number, code in enumerate(_all_code(program)):
        reach.add(str(number), code)
    while True:
        with contextlib.suppress(Undigestible):  # the next call goes on after that value
            reach.complete()
            return libraries.versions_of(reach.libraries)


class _Job:
    def __init__(self, spec: JobSpec, program: Program, find_file: Callable[[str], Path]) -> None:
        self._spec = spec
        self._program = program
        executables = (code for code in _all_code(program) if isinstance(code, Executable))
        self._files = sent.SentFiles(spec.files, find_file, executables)
        self._seeds = randomness.common_seeds(spec)
        self._versions = functools.cache(libraries.ingredients)
        self._reached: set[str] = set()

    def has_imported(self, known: int) -> bool:
        """True if functions import modules of the user that were not among the first `known`. Such
        a module may have changed values that were digested before, for example a registry."""
        return not self._reached.isdisjoint(list(sys.modules)[known:])

    def step(self, index: int) -> StepPrints:
        step, plan = self._program.steps[index], Plan(self._spec)
        inputs = list(zip(plan.inputs(index, str), plan.input_steps(index)))
        maps = {}
        for number in sorted({one.mapper for one, _ in inputs}):
            given = [one for one, writer in inputs if one.mapper == number and writer is None]
            reads_pickles = any(one.format.startswith("pickle") for one in given)
            items = (one.path for one in given if one.path.startswith(ITEMS))
            in_items = [code for path in items for code in self._files.code_in_items(path)]
            roles = {**self._map_roles(step, number), "code in the items": in_items or None}
            maps[number] = self._print(index, roles, reads_pickles)
        if step.reducer is None:
            return StepPrints(maps)
        roles = {name: getattr(step, name) for name in NAMED if name not in _ONLY_IN_MAPS}
        return StepPrints(maps, self._print(index, roles, False))

    def _map_roles(self, step: Step, mapper: int) -> Roles:
        """Map tasks do a part of the work of a reducer with a name, such as "sum". Without a
        reducer, they keep the column types of the input if no mapper of the job can change a pair.
        """
        only_copies = all(one in (None, Mapper) for one in self._program.mappers)
        return {
            **{name: getattr(step, name) for name in NAMED},
            "mapper": self._program.mappers[mapper] if mapper else step.mapper,
            "reducer": shuffle.aggregate_of(step.reducer) if step.reducer else None,
            "keeping of the input's column types": only_copies and not step.reducer,
        }

    def _print(self, step: int, roles: Roles, reads_pickles: bool) -> CodePrint:
        executables = [code for code in roles.values() if isinstance(code, Executable)]
        reach = Reach()
        try:
            reads_pickles = self._follow(reach, roles, reads_pickles)
            text = self._files.text(executables)
            ingredients = {
                **reach.ingredients,
                **self._files.ingredients(executables, opens_files="file" in reach.attributes),
                **sent.module_data(),
                **(sent.importable_modules(self._followed(reach)) if reads_pickles else {}),
                **self._versions(frozenset(reach.libraries | self._files.imports(executables))),
                **settings.ingredients(reach, has_executables=bool(executables)),
                "the seed of random numbers": Digests(repr).of("", self._seeds[step]),
            }
        except (Undigestible, OSError, SyntaxError) as error:
            return CodePrint(never=str(error))
        text += " ".join(reach.texts)
        if "context.run" in reach.attributes:
            return CodePrint(never="the code reads `context.run`, which differs in each run")
        if {"context.job", "get_job_name"} & reach.attributes or "job_name" in text:
            ingredients["the job's name"] = self._spec.name
        if "sys.argv" in reach.attributes:  # the runner inline lets tasks see them
            ingredients["`sys.argv`"] = ascii(sys.argv[1:])
        sees_task = bool(_TASK & reach.attributes or _TASK_PROPERTY.search(text))
        sees_task |= self._spec.steps[step].max_splits > 0  # `take` marks the last task's output
        local = (file.path for file in self._spec.files if file.path and not file.digest)
        return CodePrint(ingredients, sees_task=sees_task, files=(*reach.paths, *local))

    def _follow(self, reach: Reach, roles: Roles, reads_pickles: bool) -> bool:
        """Complete `reach`. Returns True if the tasks may load pickles of the user's objects."""
        for name, code in roles.items():
            if code is not None and code is not False:
                reach.add(f"the {name}", code)
        if self._spec.code.kind == "source":  # it has run, even if all code comes from modules
            reach.add_file(vars(sys.modules[loading.MODULE]))
        reach.complete()
        if reads_pickles := reads_pickles or not _PICKLE_MODULES.isdisjoint(reach.libraries):
            reach.add("the classes that pickles may contain", list(_data_classes(reach)))
            reach.complete()
        self._reached.update(str(space.get("__name__")) for space in reach.files.values())
        return reads_pickles

    def _followed(self, reach: Reach) -> list[str]:
        """The files whose classes `reach` has."""
        files = (space.get("__file__") for space in reach.files.values())
        return [self._spec.code.filename, *filter(None, files)]


def _all_code(program: Program) -> list[Any]:
    return [*program.mappers, *(getattr(step, name) for step in program.steps for name in NAMED)]


def _data_classes(reach: Reach) -> Iterator[type]:
    """The classes in the user's modules, except mappers and reducers."""
    for space in list(reach.files.values()):
        # Functions from a pickle have only the names that they use; their module has the others.
        module = sys.modules.get(str(space.get("__name__")))
        for _, value in sorted((vars(module) if module else space).items()):
            if isinstance(value, type) and not issubclass(value, TaskObject):
                yield value
