"""Keeps the text of the CSV fields that a pipeline only copies to a CSV or TSV output.

A field whose type no operation needs is not converted at all. A user's function needs all types,
so the text is restored after the last function of the task that reads the file; see
`mapreduce.dataset.verbs.spellings`.
"""

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import replace
from typing import Literal

from mapreduce.api import Step
from mapreduce.data.fields.notations import DECIMAL_COMMA
from mapreduce.data.formats.delimited.batch_columns import FieldName
from mapreduce.data.formats.wanted import ONLY_NAMES, Wanted
from mapreduce.dataset.base.operations import Call, Operation
from mapreduce.dataset.plan import pruning
from mapreduce.dataset.plan.chains import Chain
from mapreduce.dataset.plan.nodes import Node, Union, in_order
from mapreduce.dataset.plan.source_types import SourceTypes
from mapreduce.dataset.shuffles.positions import EachFile, Measure
from mapreduce.dataset.verbs.awaited import Awaited
from mapreduce.dataset.verbs.batches import MapTables
from mapreduce.dataset.verbs.chance import RandomKeys, Sample, SplitPart, SpreadCopies
from mapreduce.dataset.verbs.inferred_types import Inferred
from mapreduce.dataset.verbs.keying import CountBy, KeyBy
from mapreduce.dataset.verbs.rows import Select
from mapreduce.dataset.verbs.spellings import Respell
from mapreduce.dataset.verbs.writers import Rows


def keep(
    steps: Sequence[Step],
    last: Node,
    types: Iterable[SourceTypes],
    delimiter: str,
    partition_by: Sequence[str],
) -> None:
    """Change the chains of a pipeline's steps, whose output has the given delimiter."""
    # A regional notation would be misread beside another delimiter, or another source's notation.
    has_union = any(isinstance(node, Union) for node in in_order(last))
    plain = {
        field.name
        for of_source in types
        for field in of_source.fields
        if field.notation and (has_union or field.delimiters != delimiter)
    }

    def typed_before(operation: Operation, typed_after: Wanted) -> Wanted:
        """Return the input fields whose types are needed by an operation or after it."""
        match operation:
            case Rows() | EachFile() | Measure():
                return Wanted(tuple(partition_by))
            case Select(names):
                return Wanted(tuple(filter(typed_after.includes, names)))
            case SpreadCopies():
                return typed_after
        return operation.wanted(typed_after)

    for chain, typed in pruning.wanted_after(steps, typed_before).items():
        typed_after: dict[int, Wanted] = {}
        last_function = 0
        for at, operation in reversed(list(enumerate(chain.operations))):
            typed_after[at] = typed
            if not last_function and typed_before(operation, ONLY_NAMES).names is None:
                last_function = at
            typed = typed_before(operation, typed)
        _keep_in_chain(chain, typed_after, last_function, plain)


def _keep_in_chain(
    chain: Chain,
    typed_after: Mapping[int, Wanted],
    last_function: int,
    plain: Collection[FieldName],
) -> None:
    operations = list(chain.operations)
    at = next((at for at, op in enumerate(operations) if isinstance(op, Inferred)), 0)
    if not isinstance(inferred := operations[at], Inferred) or not inferred.is_default:
        return

    def is_copied(name: FieldName, typed: Wanted) -> bool:
        return name not in plain and typed.names is not None and not typed.includes(str(name))

    types = {n: kind for n, kind in inferred.types.items() if not is_copied(n, typed_after[at])}
    inferred = replace(inferred, types=types)
    typed = typed_after[last_function]
    remembered = tuple(name for name in types if is_copied(name, typed))
    if (
        last_function > at
        and remembered
        and (rows_are := _place_of_rows(operations, last_function))
    ):
        inferred = replace(inferred, remembered=remembered)
        with_commas = (
            name for name, notation in inferred.notations if notation == DECIMAL_COMMA.name
        )
        respell = Respell(typed, rows_are, tuple(filter(remembered.__contains__, with_commas)))
        operations.insert(last_function + 1, respell)
    operations[at] = inferred
    chain.operations = tuple(operations)


def _place_of_rows(
    operations: Sequence[Operation], at: int
) -> Literal["items", "values", "output"] | None:
    """Return where the rows are among an operation's results, or None if their objects are lost."""
    match operations[at]:
        case CountBy() | MapTables():
            return None
        case KeyBy() | RandomKeys():
            return "values"
        case Call() | Awaited() | Sample() | SplitPart():
            return (
                "output"
                if isinstance(operations[-1], Rows) and at == len(operations) - 2
                else "items"
            )
    return None
