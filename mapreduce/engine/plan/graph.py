"""Converts the references between a job's `Step` and `Input` objects into step indexes.

A job's specification is plain data, so it uses indexes (see `mapreduce.engine.plan.plan`).
"""

import dataclasses
import graphlib
import itertools
from collections.abc import Callable, Hashable, Iterator, Sequence
from typing import Any, NamedTuple

from mapreduce.api import JOB_INPUTS, Input, Step, inputs_in
from mapreduce.errors import JobError

Label = Callable[[int], str]
"""A function that maps a step's index to the step's name in error messages."""


class Edge(NamedTuple):
    """One input of a step. `step` is the index of the step that writes it; None for files."""

    input: Input
    step: int | None = None


def edges_of(steps: Sequence[Step], job_inputs: Sequence[Input], label: Label) -> list[list[Edge]]:
    """Return the inputs of each step.

    Raises `JobError` if a step reads anything other than files or earlier steps.

    >>> left, right = Step(), Step(inputs=[JOB_INPUTS])
    >>> edges = edges_of([left, right, Step(inputs=[left, right])], [Input("books")], str)
    >>> [[edge.input.path if edge.step is None else edge.step for edge in own] for own in edges]
    [['books'], ['books'], [0, 1]]
    """
    for source in job_inputs:
        if isinstance(source.path, Step) or source.path is JOB_INPUTS:
            raise JobError(
                "a Step or JOB_INPUTS can't be an input of the job itself: pass it to the step "
                "that reads it, as in Step(inputs=[...])"
            )
    if job_inputs and not reads_job_inputs(steps):
        raise JobError(
            "the job was given inputs, but each step names other ones: leave them out, or add "
            "JOB_INPUTS to the inputs of a step"
        )
    edges = [list(_edges(steps, index, job_inputs, label)) for index in range(len(steps))]
    _check_order(edges, label)
    return edges


def broadcast_to(steps: Sequence[Step], index: int, label: Label) -> tuple[int, ...]:
    """Return the indexes of the steps that step `index` names in `broadcast`."""
    return tuple(_index_of(sent, steps, index, label) for sent in steps[index].broadcast)


def reads_job_inputs(steps: Sequence[Step]) -> bool:
    """Return whether any step reads the inputs that are passed to the job."""
    named = (source.path for step in steps for source in inputs_in(step.inputs))
    return steps[0].inputs is None or JOB_INPUTS in named


def mappers_of(steps: Sequence[Step], job_inputs: Sequence[Input]) -> tuple[Any, ...]:
    """Return the first step's mapper, followed by the mappers of individual `Input`s.

    The mappers of the job's inputs come last, because a run may have different inputs and
    that must not change the indexes of the other mappers.
    """
    inputs = [*(source for step in steps for source in inputs_in(step.inputs)), *job_inputs]
    mappers = {key_of(item.mapper): item.mapper for item in inputs if item.mapper is not None}
    return (steps[0].mapper, *mappers.values())


def key_of(mapper: object) -> Hashable:
    """Return a dict key for a mapper, even for an unhashable one such as a dataclass instance."""
    try:
        hash(mapper)
    except TypeError:
        return id(mapper)
    return mapper


def _edges(
    steps: Sequence[Step], index: int, job_inputs: Sequence[Input], label: Label
) -> Iterator[Edge]:
    default = steps[index - 1] if index else JOB_INPUTS
    for source in inputs_in(steps[index].inputs or default):
        if isinstance(source.path, Step):
            yield Edge(source, _index_of(source.path, steps, index, label))
        elif source.path is JOB_INPUTS:
            yield from (Edge(_overridden(job_input, source)) for job_input in job_inputs)
        else:
            yield Edge(source)


def _overridden(source: Input, override: Input) -> Input:
    """Return a job input with the settings of a step's `Input(JOB_INPUTS, ...)` applied."""
    mapper = source.mapper if override.mapper is None else override.mapper
    name = override.format or source.format
    return dataclasses.replace(source, format=name, mapper=mapper, _partitions=override._partitions)


def _index_of(wanted: Step, steps: Sequence[Step], reader: int, label: Label) -> int:
    """Return the index of the step `wanted`, which the step at index `reader` reads.

    If the same `Step` is listed several times, as in an iterative job, the nearest
    occurrence before the reader is chosen.
    """
    for index in itertools.chain(reversed(range(reader)), range(reader, len(steps))):
        if steps[index] is wanted:
            return index
    raise JobError(
        f"{label(reader)} reads a step that the job does not have: add the same Step object to "
        "`steps`, before this one"
    )


def _check_order(edges: Sequence[Sequence[Edge]], label: Label) -> None:
    needs = {
        index: [edge.step for edge in inputs if edge.step is not None]
        for index, inputs in enumerate(edges)
    }
    try:
        graphlib.TopologicalSorter(needs).prepare()
    except graphlib.CycleError as error:
        first, *others = map(label, reversed(error.args[1]))
        raise JobError(
            f"the steps form a circle: {first} reads {', which reads '.join(others)}. A step "
            "without `inputs` reads the one before it"
        ) from None
    for index, inputs in needs.items():
        if (last := max(inputs, default=0)) > index:
            raise JobError(
                f"{label(index)} reads {label(last)}, which comes after it: list each step after "
                "those that it reads"
            )
