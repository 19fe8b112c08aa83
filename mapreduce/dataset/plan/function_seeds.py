"""Seeds the random numbers of each function in a chain, independently of later operations.

So two pipelines that continue one dataset, for example with opposite filters, see the same numbers.
A function's seed contains the labels of the operations up to that function, so that other functions
draw other numbers. It also contains the first item that reaches the chain's first function, because
the task's own seed does not tell files of equal size apart.
"""

import contextlib
import dis
import functools
import itertools
import sys
import zlib
from collections.abc import Callable, Container, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from datetime import date
from decimal import Decimal
from types import CodeType, FunctionType, GeneratorType
from typing import Any, TypeGuard

from mapreduce.api import Context
from mapreduce.data.formats import tabular
from mapreduce.dataset.base.fields import Field
from mapreduce.dataset.base.operations import Call, Items, MayDraw, Operation, TypesAround, name_of
from mapreduce.dataset.verbs.awaited import Awaited
from mapreduce.dataset.verbs.functions import ItemCall
from mapreduce.dataset.verbs.groups import Fold, MapGroups
from mapreduce.dataset.verbs.summaries import FoldItems
from mapreduce.engine.usercode.isolation import randomness
from mapreduce.engine.usercode.isolation.named_generators import NamedGenerators
from mapreduce.engine.usercode.isolation.number_streams import PROBED_CALLS, NumberStream
from mapreduce.engine.usercode.shipping.imports import loads_constant
from mapreduce.values.portable_hash import written

MAX_HASHED_PARTS = 200


def first_name(operations: Sequence[Operation]) -> str:
    """Return the names of a mapper's operations, up to the first one that calls a function."""
    ends = (at + 1 for at, op in enumerate(operations) if isinstance(op, Call | Awaited))
    end = min(ends, default=None)
    return " > ".join(filter(None, map(_name, operations[:end])))


class FunctionSeeds:
    """Runs the operations of one task, each function with its own `NumberStream`."""

    def __init__(self, operations: Sequence[Operation]) -> None:
        self._seeds = randomness.of_running_task()
        self._occupied: set[int] = set()
        if self._seeds and (drawing := with_functions(operations)):
            # The task's own seed serves the functions that have no stream, or that draw late.
            plain = [op for op in drawing if not _has_stream(op) and _names_generator(op)]
            self._seeds.follow((plain or drawing)[0].first_seeds.seeds)
            if following := [op for op in plain if _reserves_generators(op)]:
                named = NamedGenerators(functions_in(following))
                self._occupied = {id(rng) for rng in self._seeds.generators() if rng in named}
        self._functions: list[_Seeded] = []
        self._labels_hash = 0
        self._first_item_hash: int | None = None

    def watch(self, later: Sequence[Operation]) -> Callable[[], bool]:
        """Return a function that tells whether the operations passed to `run` so far have drawn.

        It covers only the functions' own streams, so the `later` operations may draw meanwhile.
        """
        functions = self._functions.copy()
        shared = NamedGenerators(functions_in(op for op in later if not _has_stream(op)))
        return lambda: any(function.has_drawn(shared) for function in functions)

    def run(
        self, operation: Operation, items: Items, types: TypesAround, context: Context
    ) -> Items:
        """Run the chain's next operation, like `Operation.run`."""
        seeds = self._seeds
        labels_hash = self._labels_hash = zlib.crc32(written(_name(operation)), self._labels_hash)
        if not seeds or not _has_stream(operation):
            return operation.run(items, types, context)

        def new_stream(arguments: tuple[Any, ...]) -> NumberStream:
            if self._first_item_hash is None:
                self._first_item_hash = _hash_of_beginning(arguments)
            name = f"{labels_hash} {self._first_item_hash}"
            named = NamedGenerators(operation.function)
            return NumberStream(seeds, name, operation.first_seeds.seeds, self._occupied, named)

        function = _Seeded(operation.function, new_stream)
        self._functions.append(function)
        seeded = replace(operation, function=function)
        if not _can_run_in_parts(operation):
            return seeded.run(items, types, context)

        def parts() -> Iterator[Items]:
            # `_Seeded` is too slow for every item, so it is dropped as soon as possible.
            yield seeded.run(itertools.islice(items, PROBED_CALLS), types, context)
            yield (seeded if function.is_needed else operation).run(items, types, context)

        return itertools.chain.from_iterable(parts())


def functions_in(operations: Iterable[Operation]) -> list[object]:
    """Return the user's functions that some operations call."""
    functions = (f for op in operations if isinstance(op, MayDraw) for f in op.functions)
    return [function for function in functions if not isinstance(function, Field | None)]


def with_functions(operations: Iterable[Operation]) -> list[MayDraw]:
    return [op for op in operations if isinstance(op, MayDraw) and functions_in([op])]


def _names_generator(operation: Operation) -> bool:
    named = NamedGenerators(functions_in([operation]))
    return bool(named.objects()) or any(module in named for module in randomness.modules())


def _reserves_generators(operation: MayDraw) -> bool:
    """Return whether streams must not leave their states in the generators of a plain function.

    The function would continue such a stream, which repeats its numbers in every action. Jobs
    without seeds keep their former numbers, and an async function may draw during a swap.
    """
    return bool(operation.first_seeds.seeds) and not isinstance(operation, Awaited)


def _has_stream(operation: Operation) -> TypeGuard[Call]:
    # A fold's function is also called outside of the chain, as a combiner.
    return isinstance(operation, Call) and not isinstance(operation, Fold | FoldItems)


def _name(operation: Operation) -> str:
    """Return an operation's label. For a lambda, add the names and constants that it contains."""
    function = operation.function if isinstance(operation, Call) else None
    if not isinstance(function, FunctionType) or function.__name__ != "<lambda>":
        return operation.label
    return f"{operation.label} {_hash_of_words(function.__code__)}"


@functools.lru_cache(maxsize=1024)
def _hash_of_words(code: CodeType) -> int:
    """Hash the names and constants in code. Unlike bytecode, they hardly vary between Pythons."""
    instructions = dis.get_instructions(code)
    constants = (i.argval for i in instructions if loads_constant(i))
    # A generator expression or an inner lambda has its own code.
    words = (_hash_of_words(c) if isinstance(c, CodeType) else c for c in constants)
    return _hash_of_beginning([*code.co_names, *code.co_freevars, *words])


def _can_run_in_parts(operation: Operation) -> bool:
    """Return whether an operation keeps no state from one item to the next."""
    return not operation.policy if isinstance(operation, ItemCall) else type(operation) is MapGroups


class _Seeded:
    """A user's function that draws from the stream which `new_stream` creates at its first call."""

    def __init__(
        self, function: Callable[..., Any], new_stream: Callable[[tuple[Any, ...]], NumberStream]
    ) -> None:
        # Labels and error messages use these two attributes to name the user's function.
        self.__wrapped__ = function
        self.__qualname__ = name_of(function)
        self._new_stream = new_stream
        self._stream: NumberStream | None = None

    @property
    def is_needed(self) -> bool:
        return self._stream is not None and self._stream.is_needed

    def has_drawn(self, shared: Container[Any]) -> bool:
        return self._stream is not None and self._stream.has_drawn(shared)

    def __call__(self, *arguments: Any) -> Any:
        stream = self._stream = self._stream or self._new_stream(arguments)
        if not stream.is_needed:
            return self.__wrapped__(*arguments)
        result = stream.call(self.__wrapped__, *arguments)
        return stream.read(result) if type(result) is GeneratorType else result


def _hash_of_beginning(item: Any) -> int:
    """Hash the first strings, numbers and dates in an item, equally in every process."""
    checksum = 0
    parts = [item]
    for part in itertools.islice(parts, MAX_HASHED_PARTS):
        # A value that can't be read or hashed, such as NaN, merely does not affect the seed.
        with contextlib.suppress(Exception):
            if isinstance(part, str | bytes | int | float | Decimal | date):
                checksum = zlib.crc32(written(part), checksum)
            else:
                parts += itertools.islice(_parts_of(part), MAX_HASHED_PARTS)
    return checksum


def _parts_of(value: Any) -> Iterable[Any]:
    """Return the values in a record, sequence or array, or the first row of a table."""
    numpy = sys.modules.get("numpy")
    if isinstance(value, tuple | list):
        return value
    if isinstance(value, Mapping):  # another mapping than a dict may load its values from files
        return dict.values(value) if isinstance(value, dict) else ()
    if numpy and isinstance(value, numpy.ndarray | numpy.generic):
        return list(value.flat[:MAX_HASHED_PARTS].tolist())
    if tabular.is_table(value):
        return tabular.rows_of(value.head(1) if tabular.is_pandas(value) else value.slice(0, 1))
    return (tabular.fields_of(value) or {}).values()
