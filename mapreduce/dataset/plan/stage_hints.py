"""Describes a dataset's stages for the advice on idle slots, since masters never load job code."""

from collections.abc import Sequence

from mapreduce.api import Step, inputs_in
from mapreduce.dataset.base.operations import Operation
from mapreduce.dataset.plan import sources
from mapreduce.dataset.plan.chains import Chain, chains_of
from mapreduce.dataset.shuffles.joins import MergeJoin
from mapreduce.dataset.shuffles.whole_groups import MapWholeGroups
from mapreduce.dataset.verbs.awaited import Awaited
from mapreduce.dataset.verbs.batches import FromArrow, MapLists, MapTables
from mapreduce.dataset.verbs.functions import Filter, FlatMap, Map, MapValues
from mapreduce.dataset.verbs.groups import AllValues
from mapreduce.dataset.verbs.keying import OneKey
from mapreduce.dataset.verbs.summaries import First, Top
from mapreduce.engine.plan.specs import StageHints

_TAKE_PER_TASK = Map, FlatMap, Filter, MapValues, MapLists, MapTables, MapWholeGroups


def of_maps(step: Step) -> StageHints:
    is_chosen = all(sources.has_chosen_tasks(source.path) for source in inputs_in(step.inputs))
    return _hints(chains_of(step)[0], is_chosen)


def of_reduces(step: Step) -> StageHints:
    mappers, reducer = chains_of(step)
    if reducer is None:
        return StageHints()
    # `limit` and `top` select in each task, and then again in a single reducer. That reducer
    # count is not the user's choice.
    has_one_key = isinstance(mappers[0].operations[-1], OneKey)
    chooses_again = has_one_key and isinstance(reducer.operations[1], First | Top)
    return _hints([reducer], step.reducers != "auto" and not chooses_again)


def _hints(chains: Sequence[Chain], is_chosen: bool) -> StageHints:
    gets_many: dict[str, bool] = {}
    for chain in chains:
        has_grown = False
        for operation in chain.operations:
            if isinstance(operation, _TAKE_PER_TASK):
                gets_many[operation.label] = has_grown
            has_grown |= _multiplies(operation)
    # `concurrency` is the user's limit for a service, and more tasks would multiply it.
    is_async = any(isinstance(link, Awaited) for chain in chains for link in chain.operations)
    return StageHints(
        is_chosen=is_chosen or is_async,
        calls=tuple(gets_many),
        calls_on_many=tuple(filter(gets_many.get, gets_many)),
        ungroups=isinstance(chains[0].operations[0], AllValues | MergeJoin),
    )


def _multiplies(operation: Operation) -> bool:
    if isinstance(operation, Awaited):
        return operation.method == FlatMap.method
    return isinstance(operation, FlatMap | FromArrow)
