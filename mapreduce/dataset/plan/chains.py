"""The mappers and reducers of a dataset's steps. Each runs a chain of operations."""

import functools
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any, cast

from mapreduce.api import Context, Step, TaskObject, inputs_in
from mapreduce.data.columnar.stream import TableStream
from mapreduce.data.formats.wanted import ALL, ONLY_NAMES, Wanted
from mapreduce.dataset.base.fields import names_in
from mapreduce.dataset.base.operations import Aliasing, Items, MakesKeys, Operation, TypesAround
from mapreduce.dataset.base.records import Pairs, Values
from mapreduce.dataset.plan import call_stack, column_flow, refused_draws, table_path
from mapreduce.dataset.plan.function_seeds import FunctionSeeds, first_name
from mapreduce.dataset.shuffles import key_kinds
from mapreduce.dataset.shuffles.aggregation import PartialRows
from mapreduce.dataset.shuffles.joins import LookupJoin, UsesSmallSide
from mapreduce.dataset.shuffles.key_filters import ToBitmaps
from mapreduce.dataset.shuffles.portions import ToPortions
from mapreduce.dataset.verbs.batches import FromFile, ToRows, ToTables, limits
from mapreduce.dataset.verbs.chance import SpreadKeys
from mapreduce.dataset.verbs.groups import AllValues
from mapreduce.dataset.verbs.keying import KeyBy
from mapreduce.dataset.verbs.summaries import First
from mapreduce.engine.plan import plan_version
from mapreduce.engine.usercode import current
from mapreduce.engine.usercode.calling import OwnFactory, OwnMethod
from mapreduce.values.snapshots import IMMUTABLE, snapshot


class Chain(OwnFactory):
    """Creates the mapper or reducer of a task, whose `method` runs the operations.

    Chains are equal only to themselves: a step reads a file once for all equal mappers, and the
    union of a dataset with itself must read it twice.
    """

    wanted_after = ALL
    """The output fields that later tasks need; set by `pruning`."""
    key_fields: tuple[str, ...] = ()
    """For a mapper, the columns by which the shuffle will sort or group the rows."""
    key_subject = ""
    """The shuffle's unique name in the job, if the kinds of its `key_fields` must agree."""
    refuses_time_strings = False
    """False in jobs stored with a plan version below 6, whose functions receive such strings."""
    feeds_split = False
    """True if a later task applies `split` to the results; set by `mark_chains_before_splits`."""
    recomputed = 0
    """The number of leading operations that an earlier action has run in other tasks."""
    only_for_warnings = ("feeds_split", "recomputed")

    def __init__(self, method: str, operations: Sequence[Operation], name: str = "") -> None:
        self.method = method
        self.operations = tuple(operations)
        self.refuses_time_strings = plan_version.current() >= 6
        labels = filter(None, (operation.label for operation in operations))
        self.__name__ = name or " > ".join(labels) or "items"

    def between(self, before: Sequence[Operation], after: Sequence[Operation]) -> "Chain":
        """Return a copy of this chain with operations added before and after its own."""
        chain = Chain(self.method, (*before, *self.operations, *after), self.__name__)
        chain.wanted_after = self.wanted_after
        chain.key_fields = self.key_fields
        chain.key_subject = self.key_subject
        chain.refuses_time_strings = self.refuses_time_strings
        chain.feeds_split = self.feeds_split
        return chain

    def for_pairs(self) -> "Chain":
        reader, *rest = self.operations
        first = [Pairs(), ToTables(*limits(None))] if isinstance(reader, FromFile) else [Pairs()]
        chain = Chain("map_all", (*first, *rest), self.__name__)
        chain.wanted_after = self.wanted_after
        chain.refuses_time_strings = self.refuses_time_strings
        chain.feeds_split = self.feeds_split
        chain.recomputed = self.recomputed and self.recomputed + len(first) - 1
        return chain

    def reads_less_for(self, wanted_after: Wanted) -> bool:
        """Return whether fewer input fields are read if only `wanted_after` is needed later."""
        return _wanted(self.operations, wanted_after, False) != _wanted(self.operations, ALL, False)

    def __call__(self) -> TaskObject:
        task = TaskObject()
        setattr(task, self.method, _Method(self, task))
        return task


class _Method(OwnMethod):
    """The map or reduce method that runs a chain. It takes the chain's name for error messages."""

    def __init__(self, chain: Chain, task: TaskObject) -> None:
        self.__qualname__ = chain.__name__
        self.__self__ = chain
        self._task = task
        self.converted = {
            name
            for operation in chain.operations
            if operation.has_csv_types
            for name in getattr(operation, "types", ())
            if isinstance(name, str)
        }
        self.csv_refusal = next((first.csv_refusal for first in chain.operations), "")
        self.wanted = _wanted(
            chain.operations, chain.wanted_after, table_path.gains_from_tables(chain.operations)
        )
        self.wanted_for_keys = _wanted_for_keys(chain.operations)
        match chain.operations:
            case [Values(), *rest]:
                self.of_values = functools.partial(self._apply_operations, begun=1)
            case [AllValues() as first, *rest] if not any(
                type(operation) is First for operation in rest
            ):
                # Skip the grouping of sorted pairs. This is not done with `First`, because it
                # stops early, and this shortcut counts the groups only at the end.
                self.of_pairs = lambda pairs: self._apply_operations(first.of_pairs(pairs), begun=1)

    def __call__(self, items: Items) -> Items:
        return self._apply_operations(items, begun=0)

    def _apply_operations(self, items: Items, begun: int) -> Items:
        """Apply all but the first `begun` operations, whose results are `items`."""
        context = self._task.context
        types = context._engine.input_types
        aliasing = Aliasing.NONE
        operations: Sequence[Operation] = self.__self__.operations
        if any(operation.has_csv_types for operation in operations):
            from mapreduce.dataset.csv_types import inferred_types  # only CSV files need it

            operations = inferred_types.for_task(operations, self.wanted)
        searches: Mapping[int, Any] = {}
        if any(operation.uses_sql for operation in operations):
            from mapreduce.dataset.plan import filtered_fields  # only SQL needs it

            operations, searches = filtered_fields.connect(operations)
        call_stack.reserve(operations, context)
        wanted_after = self.__self__.wanted_after
        knows_input = any(first.reads_files for first in operations[:1])
        current.set_input_known(knows_input)
        if any(operation.rejects_records for operation in operations):
            context._engine.reader_drops = 0
        split_at = 0
        if self.__self__.feeds_split:
            refused_draws.BEFORE_SPLIT.watch_task(operations, context)
        else:
            split_at = refused_draws.last_split_in(operations)
        if self.__self__.recomputed == len(operations):
            refused_draws.RECOMPUTED.watch_task(operations, context)
        seeds = FunctionSeeds(operations)
        keyed_types = types
        for at, operation in enumerate(operations):
            if split_at and at == split_at:
                items = refused_draws.BEFORE_SPLIT.watch_before(
                    operations, at, items, context, seeds
                )
            if at and at == self.__self__.recomputed:
                items = refused_draws.RECOMPUTED.watch_before(operations, at, items, context, seeds)
            if context._engine.gate_at:
                from mapreduce.dataset.plan import gates  # only `skip_bad_records` needs it

                items = gates.with_gate(operations, at, items, context._engine.gate_at)
            if knows_input and _mixes_files(operation):
                items = _input_known_before(items)
                knows_input = False
            if _needs_copies(operation, aliasing):
                items = _copies(items)
                aliasing = Aliasing.NONE
            if isinstance(operation, MakesKeys):
                keyed_types = types
            if at in searches:
                items = searches[at].watch(items)
            if at >= begun:
                around = column_flow.types_around(
                    operation,
                    types,
                    wanted_after,
                    context,
                    checks_times=self.__self__.refuses_time_strings,
                )
                items = _run(operations, at, items, around, context, seeds)
                types = around.after
            aliasing = max(aliasing, operation.aliasing)
        if subject := self.__self__.key_subject:
            fields = self.__self__.key_fields
            items = key_kinds.KeyColumns(fields, keyed_types, subject, context).watch(items)
        context._engine.output_types = types
        # Reading `types.value` runs the checks in `column_flow`. Do that for each new input
        # schema, so its columns are checked before any operation receives such a row.
        context._engine.input_types.on_growth = lambda: types.value
        context._engine.input_types.on_growth()
        return items


def chains_of(step: Step) -> tuple[list[Chain], Chain | None]:
    """Return the mapper of each input of a dataset's step, and the step's reducer."""
    mappers = [source.mapper or step.mapper for source in inputs_in(step.inputs)]
    return cast("list[Chain]", mappers), cast("Chain | None", step.reducer)


def mark_chains_before_splits(steps: Sequence[Step]) -> None:
    """Set `Chain.feeds_split` wherever a chain's results reach a `split` in a later task."""
    feeding: set[int] = set()  # the ids of the steps whose output reaches a split

    def mark(chain: Chain, step: Step, feeds_split: bool) -> bool:
        """Mark a chain, and return whether its input reaches a split."""
        if feeds_split:
            chain.feeds_split = True
        split_at = refused_draws.last_split_in(chain.operations)
        for operation in chain.operations if feeds_split else chain.operations[:split_at]:
            if isinstance(operation, UsesSmallSide) and not operation.load:
                feeding.add(id(step.broadcast[operation.index]))
        return feeds_split or split_at > 0

    for step in reversed(steps):
        mappers, reducer = chains_of(step)
        feeds_split = id(step) in feeding
        if reducer is not None:
            feeds_split = mark(reducer, step, feeds_split)
        for source, mapper in zip(inputs_in(step.inputs), mappers, strict=True):
            if mark(mapper, step, feeds_split):
                feeding.add(id(source.path))


def chains_in(step: Step) -> list[Chain]:
    """Return each of a step's chains once, beginning with the mappers."""
    mappers, reducer = chains_of(step)
    return list(dict.fromkeys(filter(None, (*mappers, reducer))))


def portion_records(step: Step) -> int:
    """Return the number of items per portion that a step writes, or 0 if it writes none."""
    operations = (op for chain in _last_chains(step) for op in chain.operations)
    return next((op.per_task for op in operations if isinstance(op, ToPortions)), 0)


def seed_names(steps: Iterable[Step], earlier_depth: int) -> Iterator[str]:
    """Yield each step's name in random seeds, which omits what follows its first function.

    Only steps with equal names are numbered, so that the steps of a join's other side change no
    name. `earlier_depth` is that of the deepest persisted input, and so differs in a loop's rounds.
    """
    counts = Counter[str]()
    for step in steps:
        name = ", ".join(first_name(mapper.operations) for mapper in chains_of(step)[0])
        counts[name] += 1
        yield f"{earlier_depth} {name} {counts[name]}"


def is_second_pass(step: Step) -> bool:
    """Return whether a step is the second of the two steps of `Dataset.shuffle`."""
    return any(isinstance(operation, SpreadKeys) for operation in chains_of(step)[0][0].operations)


def builds_key_filter(step: Step) -> bool:
    return any(isinstance(operation, ToBitmaps) for operation in chains_of(step)[0][0].operations)


def has_light_maps(step: Step) -> bool:
    """Return whether a step's mappers only run kernels on tables, and feed a hash shuffle."""
    mappers, reducer = chains_of(step)
    if reducer is None or step.total_order or step.combiner is not None:
        return False
    earlier = (source.path for source in inputs_in(step.inputs) if isinstance(source.path, Step))
    writers = [chain for writer in earlier for chain in _last_chains(writer)]
    operations = (op for chain in (*mappers, *writers) for op in chain.operations)
    return all(map(table_path.is_pure_kernel, operations))


def _last_chains(step: Step) -> list[Chain]:
    mappers, reducer = chains_of(step)
    return [reducer] if reducer else mappers


def _run(
    operations: Sequence[Operation],
    at: int,
    items: Items,
    types: TypesAround,
    context: Context,
    seeds: FunctionSeeds,
) -> Items:
    """Run one operation, on tables or on rows."""
    operation = operations[at]
    if isinstance(items, TableStream) and not table_path.keeps_tables(operation):
        items = iter(items)
    if isinstance(operation, ToRows) and table_path.begins_tables(operations, at):
        return operation.in_tables(items, context)
    return seeds.run(operation, items, types, context)


def _mixes_files(operation: Operation) -> bool:
    """Return whether an operation's results may stem from files other than the current one."""
    return operation.holds or operation.reads_ahead > 0 or isinstance(operation, LookupJoin)


def _needs_copies(operation: Operation, aliasing: Aliasing) -> bool:
    """Return whether items must be copied because the operation mutates or keeps shared ones."""
    if aliasing is Aliasing.SHARED and operation.may_change:
        return True
    return aliasing >= Aliasing.REUSED and operation.holds


def _wanted(operations: Sequence[Operation], wanted: Wanted, as_tables: bool) -> Wanted:
    """Return the input fields that the operations need to produce the `wanted` output fields."""
    if not (operations and isinstance(operations[0], Values)):
        return Wanted(as_tables=as_tables)
    for operation in reversed(operations[1:]):
        wanted = operation.wanted(wanted)
    return wanted._replace(as_tables=as_tables, encoded=_only_grouped(operations))


def _only_grouped(operations: Sequence[Operation]) -> tuple[str, ...]:
    """Return the fields that pass untouched from a task's reader to the key of an aggregation."""
    match operations:
        case [_, *between, PartialRows() as last] if all(op.uses_sql for op in between):
            used = functools.reduce(
                Wanted.plus, (o.wanted(ONLY_NAMES) for o in between), ONLY_NAMES
            )
            return tuple(name for name in last.only_grouped if not used.includes(name))
    return ()


def _wanted_for_keys(operations: Sequence[Operation]) -> Wanted:
    """Return the input fields needed to compute only the keys, as when sampling for a sort."""
    match operations:
        case [*before, KeyBy(key=key)] if names := tuple(dict.fromkeys(names_in(key))):
            return _wanted(before, Wanted(names), table_path.gains_from_tables(operations))
    return ALL


def _input_known_before(items: Items) -> Items:
    if not isinstance(items, TableStream):
        return current.input_known_before(items)
    parts = items.map_rows(current.input_known_before).parts
    return TableStream(current.input_known_before(parts), items.context)


def _copies(items: Items) -> Items:
    """Copy each mutable item. Tables need no copy, because their rows become new objects."""
    if isinstance(items, TableStream):
        return items.map_rows(_copies)
    return (item if type(item) in IMMUTABLE else snapshot(item) for item in items)
