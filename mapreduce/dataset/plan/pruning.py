"""Column pruning: finds the fields that later tasks need, so readers can leave others as None.

The search walks backward through the compiled steps, so it needs no schema and opens no file.
"""

from collections.abc import Sequence

from mapreduce.api import Step, inputs_in
from mapreduce.data.formats.wanted import ALL, Wanted
from mapreduce.dataset.plan.chains import Chain, chains_of
from mapreduce.dataset.shuffles.joins import UsesSmallSide


def prune(steps: Sequence[Step]) -> None:
    """Set `Chain.wanted_after` in the steps that can skip fields, and in steps downstream.

    Other steps stay exactly as in a run with reuse, which does not prune. So if this run is
    interrupted, a rerun with reuse can pick up their finished tasks.
    """
    wanted = _wanted_after(steps)
    with_blanks: set[int] = set()  # the ids of steps whose output may have unread fields
    for step in steps:
        mappers, reducer = chains_of(step)
        origins = (*step.broadcast, *(source.path for source in inputs_in(step.inputs)))
        gets_blanks = not with_blanks.isdisjoint(map(id, origins))
        if gets_blanks or any(mapper.reads_less_for(wanted[mapper]) for mapper in mappers):
            with_blanks.add(id(step))
            for chain in filter(None, (*mappers, reducer)):
                chain.wanted_after = wanted[chain]


def _wanted_after(steps: Sequence[Step]) -> dict[Chain, Wanted]:
    of_chain: dict[Chain, Wanted] = {}
    of_output: dict[int, Wanted] = {}  # a step's id -> the fields needed from its output

    def ask(origin: object, wanted: Wanted) -> None:
        of_output[id(origin)] = wanted.union(of_output.get(id(origin), wanted))

    def pass_back(chain: object, step: Step, wanted: Wanted) -> Wanted:
        assert isinstance(chain, Chain)  # a dataset has no other mappers and reducers
        of_chain[chain] = wanted
        for operation in reversed(chain.operations):
            if isinstance(operation, UsesSmallSide):
                ask(step.broadcast[operation.index], wanted)
            wanted = operation.wanted(wanted)
        return wanted

    for step in reversed(steps):
        wanted = of_output.get(id(step), ALL)
        if step.reducer is not None:
            wanted = pass_back(step.reducer, step, wanted)
        for source in inputs_in(step.inputs):
            ask(source.path, pass_back(source.mapper or step.mapper, step, wanted))
    return of_chain
