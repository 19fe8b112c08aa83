"""Gives a task the whole output of the earlier steps that its step names in `broadcast`.

A join can convert its broadcast side from Python rows to a table, so that the larger side stays in
tables. The broadcast side must have at most `CONVERTED_PAIRS` rows, with plain values such as
numbers and strings. `explain` still shows `[rows]` for such a join.
"""

import contextlib
import functools
import itertools
import math
import os
import pickle
import posixpath
import tempfile
import weakref
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path
from typing import IO, Any, NamedTuple

from dynamo.errors import FileMissing
from mapreduce.api import Pair
from mapreduce.columns.known_types import NO_TYPES, ColumnTypes, KnownTypes
from mapreduce.columns.sightings import Sighting
from mapreduce.data import columnar, outputs
from mapreduce.data.batching import size_of
from mapreduce.data.columnar.tables import ItemTable, NeedsRows
from mapreduce.data.digests import Verifier
from mapreduce.data.formats import Batch
from mapreduce.data.formats.pickled import WritePickle
from mapreduce.data.locations import anchored
from mapreduce.data.outputs.parts import PickledOutput
from mapreduce.engine.plan import provenance, store_keys
from mapreduce.engine.plan.specs import SubjobSpec
from mapreduce.engine.tasks.attempt_context import AttemptEnvironment
from mapreduce.errors import JobError, OutputChanged
from mapreduce.values.canonical import CANONICAL, canonical

SPILLED_VALUE_BYTES = 256
"""The minimum size of a value that is spilled. A file reference takes nearly this much memory."""
CONVERTED_PAIRS = 20_000
"""The maximum number of broadcast pairs that are converted to columns for a join with tables."""


class Table(dict[Any, tuple[Any, ...]]):
    """A step's broadcast output, as a dict from each key to a tuple of its values."""

    key_kinds: Sighting | None = None
    """What a join has reported while it loaded the table, for later tasks to report too."""

    def __init__(self) -> None:
        self.column_types = KnownTypes()

    @functools.cached_property
    def in_columns(self) -> ItemTable | None:
        """The pairs as columns, or None if they are empty, too many, or don't fit columns."""
        if not 0 < sum(map(len, self.values())) <= CONVERTED_PAIRS:
            return None
        pairs = [(key, value) for key, values in self.items() for value in values]
        try:
            return ItemTable.of(columnar.arrays.layout_of(pairs), len(pairs))
        except NeedsRows:
            return None

    def __reduce__(self) -> tuple[Any, ...]:
        """Pickle as a plain dict, so that reading a job's output does not need this class."""
        return dict, (dict(self),)


class _OnDisk(NamedTuple):
    """The location of a pickled value in the file of a `SpilledTable`."""

    position: int
    size_bytes: int


class SpilledTable:
    """A broadcast table that keeps some of its values in a temporary file."""

    key_kinds: Sighting | None = None

    def __init__(self, table: Table, file: IO[bytes]) -> None:
        self.column_types = table.column_types
        self._table = table
        self._descriptor = file.fileno()
        file.flush()
        weakref.finalize(self, file.close)

    def __iter__(self) -> Iterator[Any]:
        return iter(self._table)

    def get(self, key: Any, default: tuple[Any, ...]) -> Iterator[Any]:
        """Yield the values of a key, loading spilled values one at a time."""
        for value in self._table.get(key, default):
            if type(value) is _OnDisk:
                yield pickle.loads(os.pread(self._descriptor, value.size_bytes, value.position))
            else:
                yield value


class ColumnTable:
    """A broadcast table stored as columns, and converted to a dict at the first lookup."""

    def __init__(self, pairs: ItemTable, column_types: Iterable[ColumnTypes]) -> None:
        self.pairs = pairs
        self.column_types = KnownTypes()
        self.column_types.add(ColumnTypes.concatenate(column_types))

    def __iter__(self) -> Iterator[Any]:
        return iter(self.pairs.keys)

    @functools.cached_property
    def get(self) -> Callable[..., Any]:
        return _by_key([(self.pairs, NO_TYPES)]).get


class _Spill:
    """Moves large values to a file, once more than `budget_bytes` of a step's output are read."""

    def __init__(self, budget_bytes: float, folder: Path) -> None:
        self.file: IO[bytes] | None = None
        self._left_bytes = budget_bytes
        self._folder = folder

    def counted(self, blocks: Iterable[bytes]) -> Iterator[bytes]:
        for block in blocks:
            self._left_bytes -= len(block)
            yield block

    def pairs(self, batch: Batch) -> Iterable[Pair]:
        if not batch.size:
            return ()
        if self._left_bytes >= 0:
            return batch.pairs
        return ((key, self._moved(value)) for key, value in batch.pairs)

    def _moved(self, value: Any) -> Any:
        if size_of(value) < SPILLED_VALUE_BYTES:
            return value
        self.file = self.file or tempfile.TemporaryFile(dir=self._folder)  # noqa: SIM115
        return _OnDisk(self.file.tell(), self.file.write(pickle.dumps(value, protocol=5)))


def table(
    subjob: SubjobSpec,
    environment: AttemptEnvironment,
    index: Any,
    budget_bytes: float = math.inf,
    output: PickledOutput | None = None,
    prepare: Callable[[Batch], Batch] = lambda batch: batch,
) -> Any:
    """Return the output of the step at `index` in `broadcast`, for `Context.broadcast`.

    The process caches the tables of the most recent step. The result is a `SpilledTable` if
    values beyond `budget_bytes` were moved to disk, a `ColumnTable` for the columnar output
    of a `Dataset`, and otherwise a `Table`.

    With `output`, that is loaded instead, through `prepare`, and `index` is its key in the cache.
    """
    steps = subjob.step_spec.broadcast
    if not (output or 0 <= index < len(steps)):
        raise JobError(
            f"the step has {len(steps)} steps in `broadcast`, so none has the index {index}: write "
            "Step(broadcast=[earlier_step])"
        )
    kept = environment.side_files.tables
    key = (subjob.step, index) if output else steps[index]
    if key not in kept:
        for other in list(kept):
            if other not in steps and not (type(other) is tuple and other[0] == subjob.step):
                del kept[other]
        spill = _Spill(budget_bytes, environment.scratch)
        batches = _batches(
            output or _output_of_step(subjob, environment, index), environment, spill
        )
        kept[key] = _load(map(prepare, batches), spill)
    return kept[key]


def _load(batches: Iterator[Batch], spill: _Spill) -> Table | SpilledTable | ColumnTable:
    frames = ((spill.pairs(batch), batch.column_types) for batch in batches)
    held: list[tuple[Iterable[Pair], ColumnTypes]] = []
    for pairs, column_types in frames:
        held.append((pairs, column_types))
        if isinstance(pairs, Iterator):
            break
    else:
        with contextlib.suppress(NeedsRows):
            if tables := [pairs for pairs, _ in held if isinstance(pairs, ItemTable)]:
                return ColumnTable(
                    columnar.arrays.concatenate(tables), (types for _, types in held)
                )
    loaded = _by_key(itertools.chain(held, frames))
    return SpilledTable(loaded, spill.file) if spill.file else loaded


def _by_key(frames: Iterable[tuple[Iterable[Pair], ColumnTypes]]) -> Table:
    """Build a `Table` from batches of (pairs, column types)."""
    # Most keys have a single value, so temporary lists are created only for repeated keys.
    values = Table()
    further = defaultdict(list)
    for pairs, column_types in frames:
        values.column_types.add(column_types)
        for emitted, value in pairs:
            key = emitted if type(emitted) in CANONICAL else canonical(emitted)
            if key in values:
                further[key].append(value)
            else:
                values[key] = (value,)
    for key, others in further.items():
        values[key] += tuple(others)
    return values


def _output_of_step(
    subjob: SubjobSpec, environment: AttemptEnvironment, index: int
) -> PickledOutput:
    folder, digests = subjob.broadcast[index]
    if environment.files == "store":
        prefix = store_keys.step_digests(subjob.run, subjob.step_spec.broadcast[index])
        digests = provenance.read_digests(environment.store, prefix)
        if not digests:
            raise JobError(f"{folder} is gone: intermediate data is kept only for failed runs")
    else:
        folder = anchored(folder, environment.folder)
    return PickledOutput(folder, tuple(digests.items()))


def _batches(
    pickled: PickledOutput, environment: AttemptEnvironment, spill: _Spill
) -> Iterator[Batch]:
    """Yield an output in batches. Files with digests are verified, as a pickle can run any code."""
    folder, digests = pickled.folder, dict(pickled.digests)
    output = outputs.open_output(environment.files, folder, environment.store)
    names = sorted(digests or filter(outputs.is_main, output.names()), key=posixpath.basename)
    if not names:  # even a step without results writes a file
        raise OutputChanged(folder)
    for name in names:
        blocks = _read(output, name)
        if digests:
            blocks = Verifier(f"{folder}/{name}", digests[name]).whole(blocks)
        yield from WritePickle().batches(spill.counted(blocks), f"{folder}/{name}")


def _read(output: outputs.Output, name: str) -> Iterator[bytes]:
    try:
        yield from output.read(name)
    except FileMissing as error:
        raise OutputChanged(error.path) from error
