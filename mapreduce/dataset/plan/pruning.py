"""Column pruning: finds the fields that later tasks need, so readers can leave others as None.

The search walks backward through the compiled steps, so it needs no schema and opens no file.

A plain `count` needs no columns, so it reads only the row counts in the Parquet footers. If a
column's last use is in a SQL expression on tables, the column is read, but is not shuffled after
that expression.

A step that ran without `reuse` may have skipped unused columns that `reuse` would have cached. If a
failed run is continued with `reuse`, such a step runs again, along with the steps that depend on
it.
"""

from collections.abc import Callable, Sequence
from dataclasses import replace

from mapreduce.api import Step, inputs_in
from mapreduce.data.formats.wanted import ALL, Wanted
from mapreduce.dataset.base.operations import Operation
from mapreduce.dataset.plan.chains import Chain, chains_of
from mapreduce.dataset.shuffles.joins import UsesSmallSide
from mapreduce.dataset.verbs.sql_verbs import UsesSql
from mapreduce.engine.plan import plan_version


def prune(steps: Sequence[Step]) -> None:
    """Set `Chain.wanted_after` in the steps that can skip fields, and in steps downstream.

    Other steps stay exactly as in a run with reuse, which does not prune. So if this run is
    interrupted, a rerun with reuse can pick up their finished tasks.
    """
    wanted = wanted_after(steps, lambda operation, following: operation.wanted(following))
    with_blanks: set[int] = set()  # the ids of steps whose output may have unread fields
    for step in steps:
        origins = (*step.broadcast, *(source.path for source in inputs_in(step.inputs)))
        gets_blanks = not with_blanks.isdisjoint(map(id, origins))
        if gets_blanks or any(_makes_blanks(chain, wanted[chain]) for chain in _chains(step)):
            with_blanks.add(id(step))
            for chain in _chains(step):
                chain.wanted_after = wanted[chain]


def blank_after_sql(steps: Sequence[Step]) -> None:
    """Tell each SQL operation which fields are needed after it. Call this after `prune`."""
    for chain in (chain for step in steps for chain in _chains(step)):
        wanted = _wanted_after_sql(chain, chain.wanted_after)
        chain.operations = tuple(
            replace(op, wanted_after=wanted.get(at, ALL)) if isinstance(op, UsesSql) else op
            for at, op in enumerate(chain.operations)
        )


def _chains(step: Step) -> list[Chain]:
    mappers, reducer = chains_of(step)
    return [*mappers, reducer] if reducer else mappers


def _makes_blanks(chain: Chain, wanted: Wanted) -> bool:
    """Return whether a chain can blank more fields if later tasks need only `wanted`."""
    blanks_more = _wanted_after_sql(chain, wanted) != _wanted_after_sql(chain, ALL)
    return blanks_more or chain.reads_less_for(wanted)


def _wanted_after_sql(chain: Chain, wanted: Wanted) -> dict[int, Wanted]:
    """Map the position of each SQL operation to the fields that are needed after it."""
    if plan_version.current() < 3:
        return {}
    by_position = {}
    for at, operation in reversed(list(enumerate(chain.operations))):
        if isinstance(operation, UsesSql):
            by_position[at] = wanted
        wanted = operation.wanted(wanted)
    return by_position


def wanted_after(
    steps: Sequence[Step], wanted_before: Callable[[Operation, Wanted], Wanted]
) -> dict[Chain, Wanted]:
    """Return the fields that are needed after each chain.

    `wanted_before` returns the fields needed before an operation, given those needed after it.
    """
    of_chain: dict[Chain, Wanted] = {}
    of_output: dict[int, Wanted] = {}  # a step's id -> the fields needed from its output

    def ask(origin: object, wanted: Wanted) -> None:
        of_output[id(origin)] = wanted.union(of_output.get(id(origin), wanted))

    def pass_back(chain: object, step: Step, wanted: Wanted) -> Wanted:
        assert isinstance(chain, Chain)  # a dataset has no other mappers and reducers
        of_chain[chain] = wanted
        for operation in reversed(chain.operations):
            if isinstance(operation, UsesSmallSide) and not operation.load:
                ask(step.broadcast[operation.index], wanted)
            wanted = wanted_before(operation, wanted)
        return wanted

    for step in reversed(steps):
        wanted = of_output.get(id(step), ALL)
        if step.reducer is not None:
            wanted = pass_back(step.reducer, step, wanted)
        for source in inputs_in(step.inputs):
            ask(source.path, pass_back(source.mapper or step.mapper, step, wanted))
    return of_chain
