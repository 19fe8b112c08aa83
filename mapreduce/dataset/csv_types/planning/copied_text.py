"""Keeps the text of the CSV fields that a pipeline only copies to a CSV or TSV output.

A field whose type no operation needs is not converted at all. A user's function needs all types.
So the fields travel as text until the task of the first function, which converts them, and restores
their text after its last function; see `mapreduce.dataset.csv_types.spellings`.
"""

from collections import Counter, defaultdict
from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace
from typing import Literal

from mapreduce.api import Step
from mapreduce.data.formats.wanted import ONLY_NAMES, Wanted
from mapreduce.dataset.base.operations import Call, Operation
from mapreduce.dataset.csv_types import source_conversions
from mapreduce.dataset.csv_types.copied_numbers import CheckCopies
from mapreduce.dataset.csv_types.inferred_types import Inferred
from mapreduce.dataset.csv_types.notations import DECIMAL_COMMA
from mapreduce.dataset.csv_types.planning.lineage import Lineage
from mapreduce.dataset.csv_types.planning.type_guards import Guarded
from mapreduce.dataset.csv_types.source_types import FieldName, FieldType, SourceTypes
from mapreduce.dataset.csv_types.spellings import MarkOwnStrings, Respell
from mapreduce.dataset.plan import pruning
from mapreduce.dataset.plan.chains import Chain
from mapreduce.dataset.plan.nodes import Apply, Join, Node, Shuffle, Source, Union, in_order
from mapreduce.dataset.shuffles.positions import EachFile, Measure
from mapreduce.dataset.shuffles.whole_groups import MapWholeGroups
from mapreduce.dataset.verbs.awaited import Awaited
from mapreduce.dataset.verbs.batches import MapTables
from mapreduce.dataset.verbs.chance import RandomKeys, Sample, SplitPart, SpreadCopies
from mapreduce.dataset.verbs.keying import CountBy, KeyBy
from mapreduce.dataset.verbs.rows import Select
from mapreduce.dataset.verbs.summaries import Top
from mapreduce.dataset.verbs.writers import Rows
from mapreduce.engine.plan import plan_version

_Place = Literal["items", "values", "output"]
_PASS_ON_VALUES = Call, Awaited, Sample, SplitPart, KeyBy, RandomKeys
"""The operations that may look at all fields of a row, and pass its values on."""


def converting_late(guarded: Guarded) -> Node:
    """Return the pipeline with a conversion before each function that follows a shuffle."""
    nodes = in_order(guarded.last)
    has_union = any(isinstance(node, Union) for node in nodes)
    if not guarded.lineages or has_union or _branches_after_function(nodes, guarded):
        return guarded.last
    changed: dict[Node, Node] = {}
    moved: set[Node] = set()  # the nodes whose rows may have left the task that read them
    for node in nodes:
        changed[node] = node
        if isinstance(node, Source):
            continue
        parents = tuple(changed[parent] for parent in node.parents)
        has_moved = not moved.isdisjoint(node.parents) or (
            isinstance(node, Apply) and node.per_task
        )
        if has_moved or not isinstance(node, Apply):
            moved.add(node)
        changed[node] = copy = replace(node, parents=parents)
        if not has_moved or not any(map(_needs_typed_rows, _first_operations(node))):
            continue
        late = _late_conversions(guarded.lineages.get(node.parents[0], Lineage()), guarded.types)
        if isinstance(copy, Apply):
            changed[node] = replace(copy, operations=(*late, *copy.operations))
        elif late:
            changed[node] = replace(copy, parents=(Apply(parents, late),))
    return changed[guarded.last]


def _branches_after_function(nodes: Sequence[Node], guarded: Guarded) -> bool:
    """Return whether several nodes read CSV fields that a filter or key function may have changed.

    Only some of these nodes might convert a field late, and so remove the `spellings.PREFIX`.
    """
    readers = Counter(parent for node in nodes for parent in node.parents)
    after_function: set[Node] = set()
    for node in nodes:
        operations = _first_operations(node)
        has_function = any(
            op.may_change and op.wanted(ONLY_NAMES).names is None for op in operations
        )
        if has_function or not after_function.isdisjoint(node.parents):
            after_function.add(node)
    shared = (node for node in after_function if readers[node] > 1)
    return any(_late_conversions(guarded.lineages[node], guarded.types) for node in shared)


def _first_operations(node: Node) -> Sequence[Operation]:
    if isinstance(node, Shuffle):
        return [node.before]
    return node.operations if isinstance(node, Apply) else ()


def _needs_typed_rows(operation: Operation) -> bool:
    if isinstance(operation, MapWholeGroups):
        return False  # its items are groups, so their rows are converted before the shuffle
    return isinstance(operation, _PASS_ON_VALUES) and operation.wanted(ONLY_NAMES).names is None


def _late_conversions(
    lineage: Lineage, types: Mapping[Source, SourceTypes]
) -> tuple[Operation, ...]:
    """Return an operation for each source whose fields the rows still contain as they were read."""
    fields: dict[Source, dict[FieldName, FieldType]] = defaultdict(dict)
    for name, column in lineage.columns.items() if not lineage.hidden else ():
        if column.is_as_read and len(column.copied) == 1:
            [(source, kind)] = column.copied
            is_default = source in types and source.infer_types is None
            if kind.notation and name != kind.name:
                continue  # `keep` knows the regional fields only by the names in their files
            if is_default and kind.is_converted and kind.name not in types[source].in_folders:
                fields[source][name] = kind
    return tuple(source_conversions.late_conversion(*entry) for entry in fields.items())


def keep(
    steps: Sequence[Step],
    last: Node,
    lineage: Lineage,
    types: Collection[SourceTypes],
    delimiter: str,
    partition_by: Sequence[str],
) -> None:
    """Change the chains of a pipeline's steps, whose output has the given delimiter."""
    plain = _written_as_values(in_order(last), lineage, types, delimiter)
    separators = {
        (field.name, field.notation): field.separator
        for of_source in types
        for field in of_source.fields
        if field.separator
    }

    def typed_before(operation: Operation, typed_after: Wanted) -> Wanted:
        """Return the input fields whose types are needed by an operation or after it."""
        match operation:
            case Rows() | EachFile() | Measure():
                return Wanted(tuple(partition_by))
            case Select(names):
                return Wanted(tuple(filter(typed_after.includes, names)))
            case Inferred(is_late=True):
                return typed_after.minus(map(str, operation.types))
            case SpreadCopies():
                return typed_after
        return operation.wanted(typed_after)

    def seen_before(operation: Operation, seen_after: Wanted) -> Wanted:
        """Like `typed_before`, but also return the fields that a late conversion takes care of."""
        is_late = isinstance(operation, Inferred) and operation.is_late
        return seen_after if is_late else typed_before(operation, seen_after)

    seen_after_chain = pruning.wanted_after(steps, seen_before)
    wanted_after_chain = pruning.wanted_after(steps, lambda op, following: op.wanted(following))
    for chain, typed in pruning.wanted_after(steps, typed_before).items():
        typed_after: dict[int, Wanted] = {}
        late_after: dict[int, tuple[str, ...]] = {}  # the fields that are converted again later
        seen = seen_after_chain[chain]
        wanted = wanted_after_chain[chain]
        last_function = 0
        needs_text = True
        for at, operation in reversed(list(enumerate(chain.operations))):
            typed_after[at] = typed
            is_function = typed_before(operation, ONLY_NAMES).names is None
            if is_function:
                late_after[at] = _difference(seen, typed)
            if is_function and not last_function:
                last_function = at
                # If all fields that are used later need their types, no text reaches the output.
                needs_text = wanted.names is None or wanted != typed
            typed = typed_before(operation, typed)
            seen = seen_before(operation, seen)
            wanted = operation.wanted(wanted)
        rows_are = _place_of_rows(chain.operations, last_function) if needs_text else None
        _keep_in_chain(chain, typed_after, late_after, last_function, rows_are, plain, separators)


def _difference(more: Wanted, fewer: Wanted) -> tuple[str, ...]:
    names = fewer.unused if more.names is None else more.names
    return tuple(name for name in names if more.includes(name) and not fewer.includes(name))


def _written_as_values(
    nodes: Sequence[Node], lineage: Lineage, types: Collection[SourceTypes], delimiter: str
) -> set[FieldName]:
    """Return the fields that must not keep their text, even if they are only copied."""
    has_union = any(isinstance(node, Union) for node in nodes)
    # A join takes a row without a header for a pair, and compares its first field.
    has_join = any(isinstance(node, Join) for node in nodes)
    # In a TSV file, decimal commas beside the job's own floats would be read back as pairs.
    adds_floats = has_join or lineage.hidden or any(c.computed for c in lineage.columns.values())
    avoids_commas = adds_floats and delimiter == "\t" and plan_version.current() >= 6
    names = set()
    for of_source in types:
        # A regional notation would be misread beside another delimiter, or another file's values.
        is_mixed = has_union or of_source.has_other_formats
        for field in of_source.fields:
            is_misread = field.notation and (is_mixed or field.delimiters != delimiter)
            is_misread = is_misread or (avoids_commas and field.notation == DECIMAL_COMMA.name)
            if field.is_converted and (is_misread or (has_join and type(field.name) is int)):
                names.add(field.name)
    return names


def _keep_in_chain(
    chain: Chain,
    typed_after: Mapping[int, Wanted],
    late_after: Mapping[int, tuple[str, ...]],
    last_function: int,
    rows_are: _Place | None,
    plain: Collection[FieldName],
    separators: Mapping[tuple[FieldName, str], str],
) -> None:
    def is_copied(name: FieldName, typed: Wanted) -> bool:
        return name not in plain and not typed.includes(str(name))

    operations = list(chain.operations)
    notations: dict[FieldName, str] = {}
    remembers = False
    for at, operation in enumerate(operations):
        if not (isinstance(operation, Inferred) and operation.is_default):
            continue
        types = {
            n: kind for n, kind in operation.types.items() if not is_copied(n, typed_after[at])
        }
        is_restored = rows_are is not None and at < last_function
        remembered = [n for n in types if is_restored and is_copied(n, typed_after[last_function])]
        ungrouped = (
            name
            for name, notation in operation.notations
            if notation == DECIMAL_COMMA.name and (name in remembered or name not in types)
            if plan_version.current() >= 6 and not operation.is_late
        )
        operations[at] = replace(
            operation, types=types, remembered=tuple(remembered), ungrouped=tuple(ungrouped)
        )
        notations |= {
            name: notation for name, notation in operation.notations if name in remembered
        }
        remembers = remembers or bool(remembered)
    if rows_are and remembers:
        regional = tuple(notations.items())
        of_dates = tuple((field[0], separators[field]) for field in regional if field in separators)
        respell = Respell(
            typed_after[last_function],
            rows_are,
            regional,
            separators=of_dates,
            is_converted_again=bool(late_after[last_function]),
        )
        operations.insert(last_function + 1, respell)
    for at in sorted(late_after, reverse=True):
        if late_after[at] and isinstance(operations[at], (*_PASS_ON_VALUES, Top)):
            in_pairs = isinstance(operations[at], KeyBy | RandomKeys)
            operations.insert(at + 1, MarkOwnStrings(late_after[at], in_pairs))
    chain.operations = tuple(operations)


def _place_of_rows(operations: Sequence[Operation], at: int) -> _Place | None:
    """Return where the rows are among an operation's results, or None if their objects are lost."""
    operation = operations[at]
    if not isinstance(operation, _PASS_ON_VALUES) or isinstance(operation, CountBy | MapTables):
        return None
    if isinstance(operation, KeyBy | RandomKeys):
        return "values"
    following = [op for op in operations[at + 1 :] if not isinstance(op, CheckCopies)]
    return "output" if len(following) == 1 and isinstance(following[0], Rows) else "items"
