"""The result of a job, from any runner."""

import contextlib
import importlib
import itertools
import numbers
import os
import shutil
import sys
import weakref
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextvars import ContextVar
from pathlib import Path
from typing import TYPE_CHECKING, Any, Literal, overload

import msgspec

from mapreduce.api import Pair
from mapreduce.data.formats import FILES, Batch, hive, partition_types
from mapreduce.data.formats.pickled import unpacked
from mapreduce.data.locations import ITEMS, RANGE, is_uploaded
from mapreduce.data.outputs import Output, snapshots
from mapreduce.engine.plan.call_counters import ANSWERS_FOUND, CALLS_MADE, WAITED_MS
from mapreduce.engine.plan.notes import DELETED, Note
from mapreduce.engine.plan.reject_limit import REJECTED_COUNTER
from mapreduce.engine.scheduling.status import JobStatus
from mapreduce.engine.usercode.current import RETRIES_COUNTER
from mapreduce.engine.usercode.own_modules import OWN_MODULES
from mapreduce.errors import JobError
from mapreduce.features.outcomes import HotLine
from mapreduce.features.report.summary import SkippedRecord, Summary
from mapreduce.features.reuse.wording import explains_rerun
from mapreduce.runners.output_decoder import OutputDecoder
from mapreduce.runners.result_files import ResultFiles, Snapshot
from mapreduce.terminal import safe_name

if TYPE_CHECKING:
    import pandas  # type: ignore[import-untyped]

FILES_SHOWN = 3
ROWS_SHOWN = 10
ROW_CHARACTERS = 200
"""The length at which `repr(result)` truncates each pair."""

OutputKind = Literal["named", "result", "persisted"]
"""What a job's output is: a folder that the user has named, a temporary folder that the program
reads, or a temporary folder that later jobs read."""

Progress = Callable[[JobStatus], None]
"""A callback that receives a job's status repeatedly while it runs, and once at its end."""


class RunResult:
    """The result of a finished job: its output pairs, its counters and its notes.

    Iterate over it, or use it like a list: `len(result)`, `result[0]`, `result[:10]`. Each use
    reads the output from its beginning, so convert it to a list for random access. The
    partitions follow one another, each in the order in which the reducer yielded its pairs.
    Reading raises `JobError` if another run has replaced the output.

    If the job had no `output`, or the output format "pickle", the pairs are the original
    objects. Other formats may return other types, mostly strings (docs/reference/formats.md),
    and "raw" can't be read back. If the format has `keys=no`, the keys are positions in the
    files.

    `Dataset.write` and `Dataset.to_job().run` return results that contain the dataset's items
    instead of pairs. `JobHandle.results` does not.

    Examples:
        >>> from mapreduce import Items, Job
        >>> job = Job("visits", mapper=lambda town: [(town, 1)], reducer="sum")
        >>> result = job.run(Items(["Oslo", "Rome", "Oslo"]), runner="inline")
        >>> dict(result)
        {'Oslo': 2, 'Rome': 1}
        >>> result.counters["map_input_records"]
        3
    """

    def __init__(
        self,
        output: str,
        output_format: str,
        summary: dict[str, Any],
        parts: Sequence[str],
        read_part: Callable[[str], Iterable[bytes]],
        records: int | None = None,
        decoder: OutputDecoder | None = None,
        files: ResultFiles | None = None,
        folder: Output | None = None,
    ) -> None:
        self.output = output
        """The output folder."""
        self._absolute_output = _absolute(output)
        """The absolute path of `output` if that is a relative local path, and otherwise ""."""
        self.summary = summary
        """The job's summary as plain data: its state, times, stages and counters."""
        self._summary = msgspec.convert(summary, Summary)
        self.parts = tuple(parts)
        """The names of the output files, in partition order."""
        self.output_format = output_format
        """The format of the output, with its options."""
        self._read_part = read_part
        self._files = files
        """The output's files, if another job could replace them."""
        self._folder = folder
        self._decoder = decoder or OutputDecoder(output, output_format)
        self._records = records
        """The number of pairs, or None if they have to be counted."""
        self._is_temporary = False
        """True if the output is deleted with this object: see `InputSpec.is_copy`."""
        self._loss = ""
        """The error message for readers, if `parts` lacks files that the job has written."""

    @property
    def counters(self) -> dict[str, int]:
        """The built-in and user counters, summed over all tasks."""
        return self._summary.counters

    @property
    def rejected(self) -> dict[str, int]:
        """The number of items rejected by `on_error` or `FunctionContext.reject`, by reason."""
        counters = sorted(self.counters.items())
        start = REJECTED_COUNTER
        return {name.removeprefix(start): n for name, n in counters if name.startswith(start)}

    @property
    def notes(self) -> list[Note]:
        """Advice and warnings, such as what has slowed the job down. Print a note to read it."""
        return list(self._summary.notes)

    @property
    def profile(self) -> list[HotLine]:
        """With `profile=True`, the lines of the job's code that took the most time."""
        return list(self._summary.profile)

    def to_pandas(self) -> "pandas.DataFrame":
        """Return the pairs as a pandas DataFrame with the columns "key" and "value".

        For the result of a `Dataset`, the items are the rows instead.

        Raises:
            JobError: pandas is not installed.
        """
        pairs = [item if type(item) is tuple and len(item) == 2 else (None, item) for item in self]
        return data_frame(pairs, ["key", "value"])

    def __iter__(self) -> Iterator[Pair]:
        is_pickled = self.output_format.startswith("pickle")
        return unpacked(self._pairs()) if is_pickled else self._pairs()

    def _set_output(self, output: str) -> None:
        """Name the output folder as the program did, if the runner has used another name."""
        self.output = output
        self._absolute_output = _absolute(output)

    def _snapshot(self) -> Snapshot:
        if self._loss:
            raise JobError(self._loss)
        if self._files is None or self._is_temporary:
            return self.parts, self._read_part
        return self._files.snapshot()

    def _check_as_input(self) -> None:
        """Raise `JobError` if the result has lost files, or another run has replaced it."""
        if self._loss:
            raise JobError(self._loss)
        if self._files and self.parts and not self._is_temporary:
            self._files.check_not_replaced()

    def _pairs(self) -> Iterator[Pair]:
        parts, read_part = self._snapshot()
        in_folders = [name for name in parts if "/" in name and self.output_format != FILES]
        record = self._partition_record() if in_folders else ()
        types = hive.Types(hive.PartitionedFile(name, record) for name in in_folders)
        for name in parts:
            pairs = self._decoder.pairs(name, read_part(name))
            yield from hive.added(pairs, name, types.of_file(name, record)) if in_folders else pairs

    def _partition_record(self) -> partition_types.Record:
        if self._folder is None:
            return ()
        return snapshots.committed(self._folder, partition_types.record_in)

    def _frames(self) -> Iterator[Batch]:
        """Yield each frame of a pickled output as a batch, whose pairs may be an `ItemTable`."""
        parts, read_part = self._snapshot()
        for name in parts:
            yield from self._decoder.frames(name, read_part(name))

    def __len__(self) -> int:
        if self._records is None:
            self._records = sum(1 for _ in self)
        return self._records

    def __bool__(self) -> bool:
        """Return True even if the output is empty, because the job has succeeded."""
        return True

    @overload
    def __getitem__(self, index: int) -> Pair: ...

    @overload
    def __getitem__(self, index: slice) -> list[Pair]: ...

    def __getitem__(self, index: int | slice) -> Pair | list[Pair]:
        if not isinstance(index, slice):
            return next(itertools.islice(self, range(len(self))[index], None))
        positions = range(len(self))[index]
        first = min(positions, default=0)
        last = max(positions, default=-1)
        pairs = list(itertools.islice(self, first, last + 1))
        return [pairs[position - first] for position in positions]

    def __repr__(self) -> str:
        """Show the job, its notes, and the first pairs if they can be read."""
        title = f"<RunResult {self._summary.job} {self._summary.state} in {self.output}>"
        title = "\n".join(map(safe_name, [title, *map(str, self.notes)]))
        try:
            rows = [_shortened(repr(pair)) for pair in itertools.islice(self, ROWS_SHOWN)]
            more = len(self) - len(rows)
        except Exception:  # the output may be deleted, or need a class that is not defined here
            return title
        return "\n".join([title, *rows, *([f"and {more:,} more"] if more else [])])

    def _remove_with_me(self, folder: Path) -> None:
        """Delete `folder` when this result is garbage-collected, or else at exit."""
        self._is_temporary = True
        weakref.finalize(self, _remove_folder, folder, os.getpid())


_reloads = Counter[str]()
"""For a slow `per_process` function, how many of this program's runs have called it."""


def _is_repeated(note: Note) -> bool:
    """Count notes about slow `per_process` calls, and return True at a function's second note.

    A program that loads a value for only one action needs no advice on keeping it loaded.
    """
    if note.topic != "reload":
        return False
    _reloads[note.subject] += 1
    return _reloads[note.subject] == 2


_printed_lines: ContextVar[set[str]] = ContextVar("printed")


@contextlib.contextmanager
def as_one_action() -> Iterator[None]:
    """Print each warning only once for all runs within the block."""
    token = _printed_lines.set(set())
    try:
        yield
    finally:
        _printed_lines.reset(token)


def _print_once(lines: Iterable[str]) -> None:
    """Print lines to stderr, except those that the current action has already printed."""
    printed = _printed_lines.get(set())
    for line in lines:
        if line not in printed:
            printed.add(line)
            print(safe_name(line), file=sys.stderr)


def warn_of_modules(result: RunResult) -> None:
    """Warn about module-level values that differ between the program and its tasks.

    Every run that a program waits for ends with this call, because its output may be wrong.
    """
    _print_once(str(note) for note in result.notes if note.subject.startswith(OWN_MODULES))


def warn(result: RunResult) -> None:
    """Print an action's warnings, repeated loads, and numbers of skips, rejects and calls.

    The warnings that `warn_of_modules` prints are not included.
    """
    others = (note for note in result.notes if not note.subject.startswith(OWN_MODULES))
    _print_once(str(note) for note in others if note.topic == "warning" or _is_repeated(note))
    _print_once(str(note) for note in result.notes if note.topic == DELETED)
    if count := result.counters.get("skipped_records"):
        _print_once([f"warning: skipped records: {count:,}{_origins(result._summary.skipped)}"])
    if rejected := result.rejected:
        _print_once(["rejected: " + ", ".join(f"{why} {n:,}" for why, n in rejected.items())])
    if count := result.counters.get(RETRIES_COUNTER):
        _print_once([f"retried calls: {count:,}"])
    made, found = (result.counters.get(name, 0) for name in (CALLS_MADE, ANSWERS_FOUND))
    if made or found:
        print(f"remembered: calls made {made:,}, answers found {found:,}", file=sys.stderr)
    if waited_ms := result.counters.get(WAITED_MS):
        print(f"rate limits: calls waited {waited_ms / 1000:,.1f} s in total", file=sys.stderr)


def explain_reruns(result: RunResult, progress: Progress | bool | None) -> None:
    """Print why an action's first rerun step was not reused, unless `progress` is False."""
    if progress is not False:
        _print_once([str(note) for note in result.notes if explains_rerun(note)][:1])


def _origins(skipped: Sequence[SkippedRecord]) -> str:
    """Describe the first error and the input files of skipped records, for a warning."""
    files = list(
        dict.fromkeys(record.input for record in skipped if record.input and record.step == 1)
    )
    files = [file for file in files if not file.startswith((ITEMS, RANGE))]
    shown = ", ".join(files[:FILES_SHOWN] + ["..."] * (len(files) > FILES_SHOWN))
    error = f"; the first error: {skipped[0].error}" if skipped else ""
    if skipped and skipped[0].item:
        error += f"; at the item {skipped[0].item}"
    return error + (f"; in {shown}" if shown else "")


def report(result: RunResult) -> None:
    """Call `warn` and print the profile, for a caller that returns only a result's items."""
    warn(result)
    for line in result.profile[:ROWS_SHOWN]:
        print(safe_name(f"profile: {line}"), file=sys.stderr)


def import_pandas() -> Any:
    """Import and return pandas, or raise `JobError` if it is not installed."""
    try:
        return importlib.import_module("pandas")
    except ImportError:
        raise JobError(
            "to_pandas needs pandas, which is not installed: pip install pandas"
        ) from None


def data_frame(rows: Sequence[Sequence[Any]], names: Sequence[str]) -> Any:
    """Build a pandas DataFrame from rows, without rounding large integers to floats."""
    pandas = import_pandas()
    frame = pandas.DataFrame(rows, columns=names)
    for name, column in zip(frame.columns, zip(*rows)):
        # If a column also contains None or a float, pandas rounds its integers to 53-bit floats.
        if frame[name].dtype.kind in "fc" and any(
            isinstance(item, numbers.Integral) and abs(int(item)) > 2**53 for item in column
        ):
            frame[name] = pandas.Series(column, dtype=object)
    return frame


def _absolute(output: str) -> str:
    return os.path.abspath(output) if output and is_uploaded(output) else ""  # noqa: PTH100


def _shortened(row: str) -> str:
    return row if len(row) <= ROW_CHARACTERS else f"{row[:ROW_CHARACTERS]}..."


def _remove_folder(folder: Path, owner_pid: int) -> None:
    if os.getpid() == owner_pid:  # a forked child must not delete its parent's output
        shutil.rmtree(folder, ignore_errors=True)
