"""The output of one attempt: its part of the main output, and parts of the job's named outputs."""

import bisect
import contextlib
import functools
import itertools
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path
from typing import Any

import msgspec

from dynamo.errors import DynamoError
from mapreduce.api import Pair
from mapreduce.data import formats, outputs
from mapreduce.data.batching import Batcher, fitting
from mapreduce.data.columnar.stream import TableStream
from mapreduce.data.columnar.tables import ItemTable, NeedsRows
from mapreduce.data.digests import Hasher
from mapreduce.data.formats.pickled import StepEncoder, TypedEncoder, WritePickle
from mapreduce.data.inputs.sources import SPLITS_LIMIT
from mapreduce.data.locations import KEYS
from mapreduce.data.outputs import Output, Part, PartWriter, file_list, partitions
from mapreduce.data.outputs.parts import USER_NAMED, portion_name
from mapreduce.data.row_loops import taken
from mapreduce.engine.plan.specs import SubjobSpec
from mapreduce.engine.scheduling.events import AttemptId
from mapreduce.engine.shuffle.columns import Copies, Files, Results, TextLines
from mapreduce.engine.shuffle.lines.text import LinePairs, Lines
from mapreduce.engine.usercode import calling, returned_files
from mapreduce.errors import BadPair, BadRecord, JobError
from mapreduce.values.snapshots import snapshot

TABLE_SHARE = 64
"""Small tables are concatenated up to 1/64 of the task's memory before they are encoded."""

_MakeEncoder = Callable[[], formats.Encoder]


class AttemptOutput:
    """Writes the output parts of one attempt. As a context manager, it deletes them on error.

    `folder` is the step's output. `named` is the job's final output, which receives the named
    outputs. They are the same in the last step. `split` is the task's `Context.split`.
    """

    def __init__(
        self,
        subjob: SubjobSpec,
        attempt: AttemptId,
        folder: Output,
        named: Output,
        scratch: Path | None = None,
        split: str = "",
    ) -> None:
        self._subjob = subjob
        self._attempt = attempt
        self._folder = folder
        self._named = named
        self._streams: dict[str, _PartStream] = {}
        self._scratch = scratch
        self._split = split
        self._closed: list[Part] = []
        """The finished parts of the main output, if the attempt writes several."""

    def write(self, pairs: Iterable[Pair], make_encoder: _MakeEncoder | None = None) -> None:
        """Write the pairs as this task's part of the main output.

        `make_encoder`, if given, replaces the output format's encoder.
        """
        written = formats.writing(self._subjob.output_format)
        name = outputs.part_name(self._attempt.task.index, written.extension)
        if not self._subjob.is_last_step:
            make_encoder = make_encoder or StepEncoder
            steps = self._subjob.step, *self._subjob.input_steps
            if any(map(self._subjob.spec.writes_portions, steps)):
                self._write_portions(pairs, make_encoder)
                return
        elif self._subjob.output.startswith(KEYS):
            from mapreduce.data.outputs import keys

            # Wrap the pairs in a plain iterator, because `LinePairs` would bypass the encoder.
            pairs = itertools.chain(pairs)
            make_encoder = functools.partial(keys.encoder, self._subjob.output)
        elif self._subjob.output_format == formats.FILES:
            self._write_each(pairs)
            return
        elif columns := self._subjob.spec.partition_by:
            for folder, kinds, rows in partitions.divided(pairs, columns, written, self._scratch):
                self._write_part(f"{folder}/{name}", rows, make_encoder)
                self._close_part(kinds)
            return
        elif isinstance(pairs, Files):
            self._write_files(pairs, make_encoder)
            return
        self._write_part(name, pairs, make_encoder)

    def _write_each(self, pairs: Iterable[Pair]) -> None:
        """Write each (name, content) pair as a file, before user code can delete its source."""
        for key, content in map(calling.check_pair, pairs):
            blocks = returned_files.blocks_of(name := file_list.checked(key), content)
            self._closed.append(self._folder.write(USER_NAMED + name, str(self._attempt), blocks))

    def _write_files(self, files: Files, make_encoder: _MakeEncoder | None) -> None:
        index = self._attempt.task.index
        extension = formats.writing(self._subjob.output_format).extension
        for number, pairs in enumerate(files.results):
            name = outputs.part_name(index, f".{number:04d}{extension}")
            self._write_part(name, pairs, make_encoder)
            self._close_part()
        if index == 0 and not self._closed:  # an empty output has one file too
            self._write_part(outputs.part_name(index, extension), (), make_encoder)

    def _write_portions(self, pairs: Iterable[Pair], make_encoder: _MakeEncoder) -> None:
        """Write the input or the results of a `per_task` operation, one part per portion.

        The results of a portion form one portion again, so that their name is stable too.
        """
        records = self._subjob.step_spec.portion_records
        try:
            for number, portion in enumerate(_cut(pairs, records) if records else [pairs]):
                # Close a part only when the next begins, so that the last part still receives
                # the column types of empty files that are read after it.
                if number:
                    self._close_part()
                name = portion_name(self._attempt.task.index, self._split, number)
                self._write_part(name, portion, make_encoder)
        except BadPair as error:
            if not error._output:
                error.args = (
                    f"{error}\n  `per_task` stores a function's items and results, so they must "
                    "be picklable",
                )
            raise

    def _close_part(self, kinds: partitions.Kinds = ()) -> None:
        part = self._streams[""].close()
        self._closed.append(msgspec.structs.replace(part, partition_kinds=kinds))
        del self._streams[""]

    def _write_part(
        self, name: str, pairs: Iterable[Pair], make_encoder: _MakeEncoder | None
    ) -> None:
        written = formats.writing(self._subjob.output_format)
        stream = self._open(self._folder, "", name, written, make_encoder)
        if isinstance(pairs, LinePairs) and pairs.form.separator == written.line_separator:
            for lines in pairs.lines():
                stream.add_lines(lines)
        elif isinstance(pairs, TextLines):
            for block in pairs.blocks:
                stream.add_texts(block)
        elif isinstance(pairs, TableStream):
            stream.add_tables(pairs)
        elif isinstance(pairs, Copies):
            stream.add_copies(iter(pairs))
        elif isinstance(pairs, Results):
            stream.add_results(pairs)
        else:
            stream.add_all(pairs)

    def emit(self, name: str, key: Any, value: Any) -> None:
        """Add a pair to the named output `name`. Raises `JobError` if the job does not have it."""
        stream = self._streams.get(name) or self._open_named(name)
        if stream is not None:
            stream.emit((key, value))

    def close(self) -> tuple[Part, ...]:
        """Finish all parts."""
        return (*self._closed, *(stream.close() for stream in self._streams.values()))

    def __enter__(self) -> "AttemptOutput":
        return self

    def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        if error is not None:
            for stream in self._streams.values():
                stream.abort()
            # The run's cleanup deletes any parts that can't be discarded now.
            with contextlib.suppress(DynamoError, OSError):
                for part in self._closed:
                    self._folder.discard(part)

    def _open_named(self, name: str) -> "_PartStream | None":
        """Open a part of a named output. Returns None while sampling, which writes no output."""
        format_names = self._subjob.spec.outputs
        if name not in format_names:
            known = f", only {', '.join(format_names)}" if format_names else ""
            raise JobError(
                f"the job has no named output {name!r}{known}: add it to outputs={{...}} "
                "with its format"
            )
        if self._subjob.sampling:
            return None
        written = formats.writing(format_names[name])
        task = self._attempt.task
        part = outputs.named_part_name(
            name, task.kind, task.index, written.extension, self._subjob.step
        )
        return self._open(self._named, name, part, written)

    def _open(
        self,
        folder: Output,
        key: str,
        name: str,
        written: formats.WriteFormat,
        make_encoder: _MakeEncoder | None = None,
    ) -> "_PartStream":
        is_merged = self._subjob.spec.merged and not key  # Named outputs are never merged.
        is_first = self._attempt.task.index == 0 or not is_merged
        writer = folder.open(name, str(self._attempt))
        if isinstance(written, WritePickle):
            writer = _HashingWriter(writer)
        make_encoder = make_encoder or functools.partial(written.encoder, is_first)
        stream = _PartStream(key, folder, str(self._attempt), writer, make_encoder)
        self._streams[key] = stream
        return stream


def _cut(pairs: Iterable[Pair], records: int) -> Iterator[Iterable[Pair]]:
    """Cut the pairs into portions of `records` pairs each.

    There is always at least one portion, to carry the column types. After `SPLITS_LIMIT`
    portions, one more takes all remaining pairs. The run then fails, and can report the
    total.

    >>> [len(list(portion)) for portion in _cut(enumerate("abcde"), 2)]
    [2, 2, 1]
    """
    rest = iter(pairs)
    yield itertools.islice(rest, records)
    for number, first in enumerate(rest, 1):
        others = itertools.islice(rest, records - 1) if number < SPLITS_LIMIT else rest
        yield itertools.chain([first], others)


def _check_first(pairs: Iterator[Pair]) -> Iterator[Pair]:
    """Validate the first pair at once, and return an iterator over all pairs.

    Most mistakes affect every pair, and at this point the error can still name the input record.
    """
    for pair in pairs:
        return itertools.chain((calling.check_pair(pair),), pairs)
    return pairs


class _HashingWriter:
    """A `PartWriter` wrapper that records digests of the data, so readers can verify the part."""

    def __init__(self, writer: PartWriter) -> None:
        self._writer = writer
        self._hasher = Hasher()

    def write(self, data: bytes, records: int) -> None:
        self._hasher.add(data)
        self._writer.write(data, records)

    def close(self) -> Part:
        return msgspec.structs.replace(self._writer.close(), digests=self._hasher.finish())

    def abort(self) -> None:
        self._writer.abort()


class _PartStream:
    """Encodes pairs and writes them to one part. `output` is "" or the named output's name."""

    def __init__(
        self,
        output: str,
        folder: Output,
        attempt: str,
        writer: PartWriter,
        make_encoder: _MakeEncoder,
    ) -> None:
        self._output = output
        self._folder = folder
        self._attempt = attempt
        self._writer = writer
        self._make_encoder = make_encoder
        self._encoder = make_encoder()
        self._added = 0
        self._batcher = Batcher()
        self._waiting: list[Pair] = []

    @property
    def next_pairs(self) -> int:
        """How many pairs to encode at a time."""
        return self._encoder.next_pairs

    def add(self, batch: list[Pair]) -> None:
        try:
            data = self._encoder.add(batch)
        except BadPair as error:
            error._output = self._output
            raise
        except BadRecord as error:  # the format can't represent one of the pairs
            bad_pair = BadPair(str(error))._late(self._make_refusal_test())
            bad_pair._output = self._output
            bad_pair._find_pair = lambda: self._first_refused(batch)
            raise bad_pair from error
        self._write(data, len(batch))

    def add_all(self, pairs: Iterable[Pair]) -> None:
        pairs = _check_first(iter(pairs))
        while batch := self._batcher.take(pairs, self.next_pairs, taken):
            self.add(batch)

    def add_copies(self, pairs: Iterator[Pair]) -> None:
        while batch := self._batcher.take(pairs, self.next_pairs):
            self.add(batch)

    def add_tables(self, pairs: TableStream) -> None:
        """Add the records of a `Dataset`. Pickle, Parquet, CSV and TSV encode whole tables."""
        tables = pairs.gather(TABLE_SHARE)
        if hasattr(self._encoder, "add_columns"):
            # Use small slices, because values may be far larger as text than in their columns.
            tables = tables.flat_map(
                lambda table: table.slices(fitting(table.size, table.object_bytes)),
                lambda rest: rest,
            )
        for rows in tables.flat_map(self._add_table, lambda rest: rest).parts:
            if isinstance(rows, Copies):
                self.add_copies(iter(rows))
            else:
                self.add_all(rows)

    def _add_table(self, pairs: ItemTable) -> tuple[()]:
        add_rows = getattr(self._encoder, "add_rows", None)
        add_columns = getattr(self._encoder, "add_columns", None)
        if isinstance(self._encoder, TypedEncoder):
            for frame, records in self._encoder.add_items(pairs):
                self._write(frame, records)
        elif add_columns and type(pairs.values.layout) is tuple:
            self._write(add_columns(pairs.values.layout), pairs.size)
        elif add_rows and (data := add_rows(pairs.values.row(), pairs.size)) is not None:
            self._write(data, pairs.size)
        else:
            raise NeedsRows
        return ()

    def add_results(self, results: Results) -> None:
        """Add the results of `map_table`.

        Tables keep their types if they are written for a later step or in a columnar format.
        """
        from mapreduce.data.formats.arrow.tables import TablePairs  # it needs pyarrow

        add_batch = getattr(self._encoder, "add_batch", None)
        if add_batch is None and not isinstance(self._encoder, StepEncoder):
            self.add_all(results)
            return
        for result in results.results:
            if not isinstance(result, TablePairs):
                self.add_all(result)
            elif isinstance(self._encoder, StepEncoder):
                for data, rows in self._encoder.add_table(result.rows):
                    self._write(data, rows)
            elif add_batch is not None:
                for batch in filter(len, result.table.to_batches()):
                    if (data := add_batch(batch)) is None:
                        self.add_all(TablePairs(batch))
                    else:
                        self._write(data, len(batch))

    def _write(self, data: bytes, records: int) -> None:
        self._added += records
        self._writer.write(data, records)

    def add_lines(self, lines: Lines) -> None:
        assert isinstance(self._encoder, formats.BlockEncoder)
        self._writer.write(self._encoder.add_lines(lines.text), lines.records)

    def add_texts(self, lines: list[str]) -> None:
        assert isinstance(self._encoder, formats.BlockEncoder)
        try:
            text = "\n".join([*lines, ""]).encode()
        # Let the format apply its `errors` option, or report the offending line.
        except UnicodeEncodeError:
            self.add([(None, line) for line in lines])
        else:
            self._write(self._encoder.add_lines(text), len(lines))

    def _make_refusal_test(self) -> Callable[[Any], bool]:
        """Return a function that tests whether the output format rejects a pair.

        The test uses the current encoder if that has already encoded pairs, because some
        formats infer column types from the first pairs.
        """
        encoder = self._encoder if self._added else None

        def refuses(pair: Any) -> bool:
            try:
                (encoder or self._make_encoder()).add([pair])
            except BadRecord:
                return True
            return False

        return refuses

    def _first_refused(self, batch: list[Pair]) -> Pair | None:
        """Return the first pair that the format rejects, alone or after the batch's other pairs."""

        def refuses_up_to(index: int) -> bool:
            try:
                self._make_encoder().add(batch[: index + 1])
            except BadRecord:
                return True
            return False

        if pair := next(filter(self._make_refusal_test(), batch), None):
            return pair
        index = bisect.bisect_left(range(len(batch)), True, key=refuses_up_to)
        return batch[index] if index < len(batch) else None

    def emit(self, pair: Pair) -> None:
        self._waiting.append(pair := snapshot(pair))
        if self._batcher.is_filled_by(pair) or len(self._waiting) >= self.next_pairs:
            self._flush()

    def _flush(self) -> None:
        if self._waiting:
            waiting = self._waiting
            self._waiting = []
            self._batcher.clear()
            self.add(waiting)

    def close(self) -> Part:
        self._flush()
        if rest := self._encoder.finish():
            self._writer.write(rest, 0)
        part = self._writer.close()
        if getattr(self._encoder, "restarts", ()):
            part = self._rewrite_part(self._encoder, part)
        strings = tuple(sorted(getattr(self._encoder, "string_columns", ())))
        return msgspec.structs.replace(part, schema=self._encoder.schema, string_columns=strings)

    def _rewrite_part(self, encoder: Any, part: Part) -> Part:
        """Rewrite a part whose schema was widened after its first rows had been stored."""
        try:
            content = encoder.rewritten(self._folder.read_part(part))
            return self._folder.write(part.name, self._attempt, content)
        finally:
            # If this fails, the run's cleanup deletes the old part.
            with contextlib.suppress(DynamoError, OSError):
                self._folder.discard(part)

    def abort(self) -> None:
        self._writer.abort()
