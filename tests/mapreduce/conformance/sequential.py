"""A reference implementation that evaluates a job record by record, in one process.

The engine is not used, so there are no splits, tasks, attempts, spills or merges. Only the code
that defines a job's public meaning is shared: the base classes for users, and the default
partitioning and key order in `mapreduce.values.portable_hash`. Combiners are never called, because
they must not change the result.
"""

import bz2
import contextlib
import csv
import gzip
import io
import json
import lzma
import sys
from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from pathlib import Path, PurePosixPath
from typing import Any, NamedTuple

import pyarrow
import pyarrow.parquet

from mapreduce import JOB_INPUTS, Input, Job, PartitionReducer, Step
from mapreduce.api import Context, Mapper, Pair, is_partition_reducer
from mapreduce.api.engine_state import EngineState
from mapreduce.values.portable_hash import order, partition_of, written


class LoadedInput(NamedTuple):
    """An input that has been read into memory, with its records keyed by file path."""

    records: Mapping[str, Sequence[Pair]]
    mapper: Any = None
    of_step: bool = False


class Expected:
    """The expected result of a job: the pairs of each output file, and the user's counters."""

    def __init__(self, job: Job) -> None:
        self.main: list[list[Pair]] = []
        """The pairs of the main output, with one list for each partition.

        For a map-only job or a total order, `parts_are_known` is false, and only the concatenation
        of the lists is defined.
        """
        last = job.steps[-1]
        self.parts_are_known = last.reducer is not None and not last.total_order
        self.named: dict[tuple[str, str], defaultdict[int, list[Pair]]] = {}
        """Each task's named-output pairs, keyed by output name (with step) and "m" or "r"."""
        self.counters: Counter[str] = Counter()

    def emit(self, output: str, step: int, kind: str, task: int, pair: Pair) -> None:
        name = output if step == 1 else f"{output}-{step}"
        self.named.setdefault((name, kind), defaultdict(list))[task].append(pair)


def evaluate(job: Job, given: Sequence[LoadedInput]) -> Expected:
    """Run the job's steps over records in memory."""
    expected = Expected(job)
    outputs: dict[int, list[Pair]] = {}
    with _importable(job.modules):
        for number, step in enumerate(job.steps, start=1):
            mapped = [
                _mapped(job, number, read, expected)
                for an_input in _inputs(job, number, given, outputs)
                for read in _tasks(job, step, an_input)
            ]
            expected.main = [[pair for pairs in mapped for pair in pairs]]
            if step.reducer is not None:
                expected.main = _reduced(job, number, mapped, expected)
            outputs[id(step)] = [pair for part in expected.main for pair in part]
    expected.main = [list(map(tuple, part)) for part in expected.main]
    return expected


def _inputs(
    job: Job, number: int, given: Sequence[LoadedInput], outputs: Mapping[int, list[Pair]]
) -> Iterator[LoadedInput]:
    """Yield the inputs of a step. `outputs` maps the `id` of each earlier step to its pairs."""
    default = Input(job.steps[number - 2] if number > 1 else JOB_INPUTS)
    for named in job.steps[number - 1].inputs or [default]:
        if named.path is JOB_INPUTS:
            yield from (LoadedInput(one.records, named.mapper or one.mapper) for one in given)
        else:
            yield LoadedInput({"": outputs[id(named.path)]}, named.mapper, of_step=True)


class Row(tuple):
    """A pair from a table row's first two columns, which keeps the whole row for later steps."""

    @classmethod
    def of(cls, table: Any, at: int) -> "Row":
        row = cls((table[0][at].as_py(), table[1][at].as_py()))
        row.table = table.slice(at, 1)
        return row


# Evaluating the map stage ------------------------------------------------------------------------


def _tasks(job: Job, step: Step, given: LoadedInput) -> list[LoadedInput]:
    """Divide an input into map tasks, with one task per file if tasks affect the result."""
    if job.task_per_file or is_partition_reducer(step.reducer):
        return [given._replace(records={path: records}) for path, records in given.records.items()]
    return [given]


def _mapped(job: Job, number: int, given: LoadedInput, expected: Expected) -> list[Pair]:
    make = given.mapper or job.steps[number - 1].mapper or Mapper
    mapper = make()
    mapper.context = context = _context(job, number, "m", 0, expected)
    mapper.setup()
    pairs = _produced_pairs(context, ())
    if hasattr(mapper, "map_all"):
        pairs += _produced_pairs(context, mapper.map_all(_each_record(context, given)))
        return pairs + _produced_pairs(context, mapper.cleanup())
    for path, records in given.records.items():
        context.input = path
        if hasattr(mapper, "map_batch"):
            pairs += _produced_pairs(context, mapper.map_batch(records))
        elif hasattr(mapper, "map_table"):
            if records:
                returned = mapper.map_table(_table(records, given.of_step))
                pairs += _produced_pairs(context, ())
                pairs += (Row.of(returned, at) for at in range(len(returned)))
        else:
            for key, value in records:
                pairs += _produced_pairs(context, mapper.map(key, value))
    return pairs + _produced_pairs(context, mapper.cleanup())


def _table(records: Sequence[Pair], of_step: bool) -> Any:
    """Build the table that `map_table` receives from text, Parquet or an earlier step."""
    if isinstance(records[0], Row):
        return pyarrow.concat_tables(row.table for row in records)
    if of_step:
        return pyarrow.Table.from_pylist([{"key": key, "value": value} for key, value in records])
    return pyarrow.Table.from_pylist(
        [
            value if isinstance(value, dict) else {"position": key, "line": value}
            for key, value in records
        ]
    )


def _each_record(context: Context, given: LoadedInput) -> Iterator[Pair]:
    for path, records in given.records.items():
        context.input = path
        yield from records


def _produced_pairs(context: Context, pairs: Iterable[Pair] | None) -> list[Pair]:
    """Return the pairs that a user's method has emitted, followed by the pairs it returned."""
    returned = [] if pairs is None else [(key, value) for key, value in pairs]
    emitted = list(context._engine.emitted)
    context._engine.emitted.clear()
    return emitted + returned


def _context(job: Job, number: int, kind: str, task: int, expected: Expected) -> Context:
    def emit(name: str, key: Any, value: Any) -> None:
        assert name in job.outputs
        expected.emit(name, number, kind, task, (key, value))

    files = {Path(file).name: Path(file) for file in job.files}
    return Context(
        job=job.name,
        step=number,
        params=job.params,
        counters=expected.counters,
        _engine=EngineState(find_file=files.__getitem__, write_named=emit),
    )


# Evaluating the reduce stage ---------------------------------------------------------------------


def _reduced(
    job: Job, number: int, mapped: list[list[Pair]], expected: Expected
) -> list[list[Pair]]:
    """Return each reduce task's output, given each map task's output in `mapped`.

    A step with a total order is evaluated as a single reduce task.
    """
    step = job.steps[number - 1]
    parted = [_partitioned(step, pairs) for pairs in mapped]
    return [
        _reduce(job, number, task, [partitions[task] for partitions in parted], expected)
        for task in range(1 if step.total_order else step.reducers)
    ]


def _partitioned(step: Step, pairs: list[Pair]) -> list[list[Pair]]:
    partitions: list[list[Pair]] = [[] for _ in range(1 if step.total_order else step.reducers)]
    for key, value in pairs:
        partitions[0 if step.total_order else _partition(step, key)].append((key, value))
    return partitions


def _reduce(
    job: Job, number: int, task: int, pieces: list[list[Pair]], expected: Expected
) -> list[Pair]:
    step = job.steps[number - 1]
    reducer = step.reducer()
    reducer.context = context = _context(job, number, "r", task, expected)
    reducer.setup()
    output = _produced_pairs(context, ())
    if isinstance(reducer, PartitionReducer):
        for piece in filter(None, pieces):
            groups = _groups(step, piece)
            reducer.reduce([(key, value) for key, values in groups for value in values])
        return (
            output
            + _produced_pairs(context, reducer.output())
            + _produced_pairs(context, reducer.cleanup())
        )
    partition = [pair for piece in pieces for pair in piece]
    groups = [(key, iter(values)) for key, values in _groups(step, partition)]
    if hasattr(reducer, "reduce_all"):
        output += _produced_pairs(context, reducer.reduce_all(iter(groups)))
    else:
        for key, values in groups:
            output += _produced_pairs(context, reducer.reduce(key, values))
    return output + _produced_pairs(context, reducer.cleanup())


def _partition(step: Step, key: Any) -> int:
    if step.do_hash is not None:
        return step.do_hash(key) % step.reducers
    if step.partitioner is None:
        return partition_of(step.group_key(key) if step.group_key else key, step.reducers)
    if isinstance(step.partitioner, type):
        return step.partitioner().partition(key, step.reducers)
    return step.partitioner(key, step.reducers)


def _groups(step: Step, pairs: list[Pair]) -> list[tuple[Any, list[Any]]]:
    """Return each key or group key with its values, in the order that the reducer sees."""
    values: dict[Any, list[Any]] = {}
    for key, value in pairs:
        values.setdefault(key, []).append(value)
    if step.sort_values is True:
        values = {key: sorted(some, key=order) for key, some in values.items()}
    elif step.sort_values:
        values = {key: sorted(some, key=step.sort_values) for key, some in values.items()}
    keys = sorted(values, key=lambda key: _rank(step, key), reverse=step.descending)
    if step.group_key is None:
        return [(key, values[key]) for key in keys]
    groups: dict[Any, list[Any]] = {}
    for key in keys:
        groups.setdefault(step.group_key(key), []).extend(values[key])
    return list(groups.items())


def _rank(step: Step, key: Any) -> Any:
    """Return the value by which a key is sorted: first by its group key, then by the key itself."""
    rank = order(key)
    if step.sort_key is not None:
        # Keys with equal sort keys are ordered by their canonical form.
        rank = step.sort_key(key), isinstance(key, str), written(key)
    return (order(step.group_key(key)), rank) if step.group_key else rank


# Reading input files and encoding output files ---------------------------------------------------

Content = bytes | list[Pair]
"""The content of an input file: bytes, or a list of pairs for the "pickle" format."""


def read(job: Job, inputs: Sequence[Input], files: Mapping[str, Content]) -> list[LoadedInput]:
    """Read the files that each input selects by path, folder or glob.

    A file that two inputs select with the same format and mapper is read only once.
    """
    seen = set()
    found = []
    for given in inputs:
        read_as = given.format or job.input_format
        named: dict[str, list[Pair]] = {}
        for path in sorted(files):
            if _selects(str(given.path), path) and (path, read_as, given.mapper) not in seen:
                seen.add((path, read_as, given.mapper))
                named[path] = records(read_as, path, files[path])
        found.append(LoadedInput(named, given.mapper))
    return found


def _selects(given: str, path: str) -> bool:
    file = PurePosixPath(path)
    return path == given or any(one.match(given) for one in (file, *file.parents[:-1]))


def records(input_format: str, path: str, content: Content) -> list[Pair]:
    """Parse a file's content into the records of an input format."""
    if not isinstance(content, bytes):
        return content
    unpack = {"gz": gzip.decompress, "bz2": bz2.decompress, "xz": lzma.decompress}
    content = unpack.get(path.rpartition(".")[2], bytes)(content)
    name, options = _parsed(input_format)
    if name == "whole":
        return [(path.rpartition("/")[2], content.decode())]
    if name == "fixed":
        size = int(options["size"])
        return [(at, content[at : at + size]) for at in range(0, len(content), size)]
    if name == "parquet":
        return list(enumerate(pyarrow.parquet.read_table(io.BytesIO(content)).to_pylist()))
    found = _lines(content, options.get("errors", "strict"))
    if name == "pairs":
        return [(line.split("\t")[0], line.partition("\t")[2]) for _, line in found]
    if name == "jsonlines":
        return [(position, json.loads(line)) for position, line in found]
    if name == "tsv":
        return [(position, line.split("\t")) for position, line in found]
    if name == "csv":
        (_, head), *rows = [(position, next(csv.reader([line]))) for position, line in found]
        return [(position, dict(zip(head, row))) for position, row in rows]
    assert name == "text"
    return found


def _parsed(of_format: str) -> tuple[str, dict[str, str]]:
    name, *options = of_format.split(":")
    return name, dict(option.split("=") for option in options)


def _lines(content: bytes, errors: str) -> list[Pair]:
    """Split bytes into decoded lines, each paired with its byte offset."""
    found = []
    position = 0
    while position < len(content):
        end = content.find(b"\n", position)
        stop = len(content) if end < 0 else end
        line = content[position:stop]
        if end >= 0 and line.endswith(b"\r"):
            line = line[:-1]
        found.append((position, line.decode("utf-8", errors)))
        position = stop + 1
    return found


def written_file(output_format: str, pairs: Sequence[Pair]) -> bytes:
    """Return the uncompressed bytes of an output file that contains `pairs`."""
    name, options = _parsed(output_format)
    if name == "raw":
        return b"".join(value for _, value in pairs)
    if name == "csv":
        file = io.StringIO()
        rows = csv.writer(file, lineterminator="\n")
        if "header" in options:
            rows.writerow(options["header"].split(","))
        rows.writerows([key, *value] for key, value in pairs)
        return file.getvalue().encode()
    if name == "jsonlines":
        return b"".join(
            json.dumps(pair, separators=(",", ":"), ensure_ascii=False).encode() + b"\n"
            for pair in pairs
        )
    assert name in ("text", "tsv")
    return b"".join(_text_line(key, value) for key, value in pairs)


def _text_line(key: Any, value: Any) -> bytes:
    """Encode a pair as a text line. With a bytes key, bytes fields are written unchanged."""
    if not isinstance(key, bytes):
        return f"{key}\t{value}\n".encode()
    fields = [key] if value is None else [key, value]
    as_bytes = [one if isinstance(one, bytes) else str(one).encode() for one in fields]
    return b"\t".join(as_bytes) + b"\n"


@contextlib.contextmanager
def _importable(modules: Sequence[str | Path]) -> Iterator[None]:
    """Make the job's modules importable, and unload them on exit."""
    paths = [str(p if p.suffix == ".zip" else p.parent) for p in map(Path, modules)]
    before = set(sys.modules)
    sys.path[:0] = paths
    try:
        yield
    finally:
        del sys.path[: len(paths)]
        for name in {Path(module).stem for module in modules} - before:
            sys.modules.pop(name, None)
