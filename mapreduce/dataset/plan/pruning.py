"""Finds the fields that later tasks need, so that readers can leave the others blank.

It walks backward through the compiled steps. So it needs no schema, and opens no file.
"""

from collections.abc import Sequence

from mapreduce.api import Step, inputs_in
from mapreduce.data.formats.wanted import ALL, Wanted
from mapreduce.dataset.plan.chains import Chain
from mapreduce.dataset.shuffles.joins import UsesSmallSide


def prune(steps: Sequence[Step]) -> None:
    """Set `wanted_after` of each chain."""
    of_output: dict[int, Wanted] = {}  # by the `id` of a step

    def ask(origin: object, wanted: Wanted) -> None:
        of_output[id(origin)] = wanted.union(of_output.get(id(origin), wanted))

    def pass_back(chain: object, step: Step, wanted: Wanted) -> Wanted:
        assert isinstance(chain, Chain)  # a dataset has no other mappers and reducers
        chain.wanted_after = wanted
        for operation in reversed(chain.operations):
            if isinstance(operation, UsesSmallSide):
                ask(step.broadcast[operation.index], wanted)
            wanted = operation.wanted(wanted)
        return wanted

    for step in reversed(steps):
        wanted = of_output.get(id(step), ALL)
        if step.reducer is not None:
            wanted = pass_back(step.reducer, step, wanted)
        for given in inputs_in(step.inputs):
            ask(given.path, pass_back(given.mapper or step.mapper, step, wanted))
