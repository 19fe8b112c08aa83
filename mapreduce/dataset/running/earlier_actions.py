"""Keeps two actions from silently drawing different random numbers for the same dataset.

A function's numbers depend on the tasks in which it runs, and later operations can change those.
For example, a union divides all its inputs together. The parts that opposite filters take from
such a dataset would then overlap. So the program remembers the step in which an action ran each
function. If a later action needs another step, that action fails when the function draws numbers.
It also fails if the program has meanwhile used a generator object that the function draws from.
"""

import contextlib
import itertools
import weakref
from collections import defaultdict
from collections.abc import Container, Iterable, Iterator
from pathlib import Path
from typing import Any, NamedTuple

from mapreduce.api import Step, inputs_in
from mapreduce.dataset.base.operations import Operation
from mapreduce.dataset.plan import sources
from mapreduce.dataset.plan.chains import chains_in, seed_names
from mapreduce.dataset.plan.function_seeds import functions_in
from mapreduce.dataset.plan.nodes import Apply, Node, Shuffle, in_order
from mapreduce.dataset.running.actions import store_of
from mapreduce.dataset.running.results import PipelineJob
from mapreduce.dataset.shuffles.aggregation import PartialRows
from mapreduce.dataset.verbs.summaries import CountItems, FoldItems
from mapreduce.engine.usercode.isolation.named_generators import NamedGenerators
from mapreduce.engine.usercode.isolation.program_seeds import is_unused_since
from mapreduce.engine.usercode.isolation.randomness import peek


class _Tasks(NamedTuple):
    """What decides the splits and seeds of a step, apart from the contents of its input."""

    digest: int
    formats: tuple[str | None, ...]
    """The inputs' formats. They are not in the digest, because they affect only large files."""


class _FirstRun(NamedTuple):
    """How an action has run the functions of a node."""

    tasks: set[_Tasks]
    generators: list[tuple[Any, int]]
    """The generator objects that the functions name, each with its next number."""


_earlier: weakref.WeakKeyDictionary[Node, dict[str, _FirstRun]] = weakref.WeakKeyDictionary()
"""For each computed node, the first run of its functions.

The inner key describes the options with which a user asks for other numbers or other splits.
"""
_results: weakref.WeakSet[Node] = weakref.WeakSet()
"""The last node of each earlier action."""


@contextlib.contextmanager
def compared(
    last: Node, job: PipelineJob, how: dict[str, Any], *, persists: bool = False
) -> Iterator[None]:
    """Make a job refuse draws that differ from earlier ones, and record its steps on success.

    `how` contains the arguments for `job.run`. A job that `persists` a dataset which an earlier
    action has computed is never refused, because that is the remedy.
    """
    if _is_summary(last):
        yield
        return
    splitting = job.split_bytes, job.least_split_bytes, job.task_per_file, job.combine_files
    options = str((sorted(job.params.items()), splitting))
    nodes = in_order(last)
    plan = _Plan(job, how)
    earlier = {node: run for node in nodes if (run := _earlier.get(node, {}).get(options))}
    # A program that only repeats an action has reseeded its generator on purpose.
    is_repeated = last in _results
    changed = [
        node
        for node, run in earlier.items()
        if not plan.repeats(node, run)
        or not (is_repeated or all(itertools.starmap(is_unused_since, run.generators)))
    ]
    if changed and not (persists and last in _earlier):
        _mark_recomputed(job.steps, _functions_of(earlier), _functions_of(changed))
    first_runs = {node: plan.run_of(node) for node in nodes if node not in earlier}
    yield
    _results.add(last)
    for node, run in first_runs.items():
        runs = _earlier.setdefault(node, {})
        if run.tasks:
            runs[options] = run


class _Plan:
    """The steps in which a job runs the functions of each node."""

    def __init__(self, job: PipelineJob, how: dict[str, Any]) -> None:
        self._tasks_of = _tasks_by_step(job)
        self._steps_of = _steps_by_function(job.steps)
        self._how = how

    def run_of(self, node: Node) -> _FirstRun:
        functions = _functions_of([node]).values()
        generators = (rng for function in functions for rng in NamedGenerators(function).objects())
        tasks = {self._tasks_of[id(step)] for step in self._steps(node)}
        return _FirstRun(tasks, [(rng, peek(rng)) for rng in generators])

    def repeats(self, node: Node, earlier: _FirstRun) -> bool:
        """Return whether a node's functions run in the same tasks as in an earlier action."""
        pairs = itertools.product(self._steps(node), earlier.tasks)
        return any(self._has_tasks(step, tasks) for step, tasks in pairs)

    def _steps(self, node: Node) -> list[Step]:
        functions = _functions_of([node])
        return [step for function in functions for step in self._steps_of[function].values()]

    def _has_tasks(self, step: Step, tasks: _Tasks) -> bool:
        return self._tasks_of[id(step)].digest == tasks.digest and all(
            sources.is_divided_alike(source, other_format, lambda: store_of(self._how))
            for source, other_format in zip(inputs_in(step.inputs), tasks.formats)
        )


def _is_summary(last: Node) -> bool:
    """Return whether an action, such as `count` or `mean`, gives the user none of the items."""
    match last:
        case Apply(operations=[CountItems() | FoldItems()]) | Shuffle(before=PartialRows(keys=())):
            return True
    return False


def _functions_of(nodes: Iterable[Node]) -> dict[int, object]:
    operations: list[Operation] = []
    for node in nodes:
        if isinstance(node, Shuffle):
            operations += node.before, node.after
        elif isinstance(node, Apply):
            operations += node.operations
    return _functions_in(operations)


def _functions_in(operations: Iterable[Operation]) -> dict[int, object]:
    """Return the operations' functions by their ids. Unlike operations, they are never copied."""
    return {id(function): function for function in functions_in(operations)}


def _steps_by_function(steps: Iterable[Step]) -> dict[int, dict[int, Step]]:
    """Map each function's id to the steps that call the function, by their ids."""
    steps_of: dict[int, dict[int, Step]] = defaultdict(dict)
    for step in steps:
        for chain in chains_in(step):
            for function in _functions_in(chain.operations):
                steps_of[function][id(step)] = step
    return steps_of


def _mark_recomputed(steps: Iterable[Step], known: Container[int], changed: Container[int]) -> None:
    """Set `Chain.recomputed` where only `known` functions precede a `changed` function.

    `known` and `changed` contain the ids of functions.
    """
    for chain in (chain for step in steps for chain in chains_in(step)):
        for at, operation in enumerate(chain.operations):
            functions = _functions_in([operation])
            # What follows a new function is a new dataset, even if it calls a known function.
            if any(function not in known for function in functions):
                break
            if any(function in changed for function in functions):
                chain.recomputed = at + 1


def _tasks_by_step(job: PipelineJob) -> dict[int, _Tasks]:
    """Map the id of each of a job's steps to its `_Tasks`."""
    tasks_of: dict[int, _Tasks] = {}

    def identity(origin: Any) -> object:
        if isinstance(origin, Step):
            return tasks_of[id(origin)].digest
        return origin if isinstance(origin, str | Path) else id(origin)

    for step, name in zip(job.steps, seed_names(job.steps, job.earlier_depth)):
        inputs = inputs_in(step.inputs)
        origins = tuple((identity(source.path), source._partitions) for source in inputs)
        digest = hash((name, step.stable_splits, origins))
        tasks_of[id(step)] = _Tasks(digest, tuple(source.format for source in inputs))
    return tasks_of
