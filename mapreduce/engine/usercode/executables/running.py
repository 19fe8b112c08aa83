"""Runs an executable in a task: feeds it lines, takes its output, and judges how it has ended."""

import functools
import itertools
import os
import tempfile
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path
from typing import Literal, NamedTuple

from dynamo.system import lookup
from mapreduce.api import Context, Pair
from mapreduce.data.formats import Batch
from mapreduce.data.slices import Slice
from mapreduce.engine.shuffle.lines.text import LineGroups, LinePairs, whole_lines
from mapreduce.engine.shuffle.pieces import Group, LineForm
from mapreduce.engine.usercode.executables import fields, grep
from mapreduce.engine.usercode.executables.environment import (
    NO_FILE,
    FilePart,
    environment,
    file_parts,
)
from mapreduce.engine.usercode.executables.piping import Ended, piped, started
from mapreduce.engine.usercode.executables.stderr import StderrParser
from mapreduce.errors import JobError, ProgramFailed

Role = Literal["mapper", "reducer", "combiner"]


class Command(NamedTuple):
    """The settings of an `Executable` that a task needs. See that class for their meaning."""

    name: str
    words: Sequence[str]
    input_separator: bytes
    form: LineForm
    reads_keys: bool
    whole_files: bool


class ExecutableTask:
    """The mapper, reducer or combiner of one task that runs an executable."""

    runs_executable = True

    def __init__(self, command: Command) -> None:
        self.context = Context()
        self._command = command
        self._role: Role = "mapper"

    def run_mapper(
        self, batches: Iterator[Batch], slices: Sequence[Slice], *, are_pairs: bool = False
    ) -> LinePairs:
        """Run the program as a mapper, once per input file, and return its output.

        `are_pairs` is true if the records' keys are data, as in the output of another step.
        """
        with_keys = are_pairs or self._command.reads_keys
        if slices and slices[0].source == "scan":
            batches = map(self._scanned, batches)
        return self._pairs("mapper", self._mapped(batches, slices, with_keys))

    def run_reducer(self, groups: Iterable[Group], counters: Counter[str]) -> LinePairs:
        """Run the program as a reducer over a partition's groups, and count the groups."""
        return self._pairs("reducer", self._reduced(self._input(groups, counters)))

    def run_combiner(self, groups: Iterable[Group]) -> LinePairs:
        """Run the program as a combiner over the buffered pairs of a map task."""
        return self._pairs("combiner", self._run(self._input(groups, Counter())))

    def _scanned(self, batch: Batch) -> Batch:
        """Return a scan's batch with a record for each sibling. Refuse keys that would be split."""
        separator = self._command.input_separator
        records: list[Pair] = []
        for key, values in batch.pairs:
            if separator in key.encode() and not self._command.whole_files:
                raise JobError(
                    f"the key {key!r:.80} contains the separator {separator.decode()!r}, so the "
                    "program would take a part of it for the value: encode the key in a Python "
                    "mapper first, as with key.encode().hex()"
                )
            siblings = values if isinstance(values, tuple) else (values,)
            records += [(key, value) for value in siblings]
        return Batch(records)

    def _input(self, groups: Iterable[Group], counters: Counter[str]) -> Iterator[bytes]:
        separator = self._command.input_separator
        if isinstance(groups, LineGroups) and groups.form.separator == separator:
            return groups.texts(counters)  # The shuffled lines need no conversion.
        return fields.lines_of_groups(_counted(groups, counters), separator)

    def _pairs(self, role: Role, texts: Iterator[bytes]) -> LinePairs:
        self._role = role
        self.context._engine.where = lambda _: f"in the output of {self._description}"
        return LinePairs(texts, self._command.form)

    def _reduced(self, feed: Iterator[bytes]) -> Iterator[bytes]:
        """Yield the reducer's output, or discard it if the partition is empty, as Hadoop does.

        Many programs print a result for the last key at the end, even if there was no key.
        """
        first = next(feed, None)
        if first is None:
            for _ in self._run(iter(())):
                pass
        else:
            yield from self._run(itertools.chain([first], feed))

    def _mapped(
        self, batches: Iterator[Batch], slices: Sequence[Slice], with_keys: bool
    ) -> Iterator[bytes]:
        context = self.context
        parts = file_parts(slices)
        was_run = False
        for path, of_file in itertools.groupby(batches, lambda _: context.input):
            was_run = True
            # A member of an archive is not in `parts`, and its length is unknown.
            part = parts.get(path) or FilePart(path, 0, 0)
            if self._command.whole_files:
                for _, content in _records(of_file):
                    yield from self._run(iter([fields.as_bytes(content)]), part)
            else:
                yield from self._run(self._lines(of_file, with_keys), part)
        if not (was_run or self._command.whole_files):
            yield from self._run(iter(()), next(iter(parts.values()), NO_FILE))

    def _lines(self, batches: Iterator[Batch], with_keys: bool) -> Iterator[bytes]:
        if with_keys:
            return fields.lines_of_pairs(_records(batches), self._command.input_separator)
        return fields.lines_of_batches(batches)

    def _run(self, feed: Iterator[bytes], part: FilePart = NO_FILE) -> Iterator[bytes]:
        """Run the program on `feed`, and return its output in blocks of whole lines."""
        return whole_lines(self._blocks(feed, part))

    def _blocks(self, feed: Iterator[bytes], part: FilePart) -> Iterator[bytes]:
        """Yield the program's output. Raise `ProgramFailed` if it fails or leaves input unread."""
        context = self.context
        stderr = StderrParser(self.context)
        first = next(feed, b"")  # A reduce waits here for its maps, before the program starts.
        variables = environment(context, part, os.environ)
        try:
            process = started(self._words, self._folder, variables)
        except ProgramFailed as error:
            raise ProgramFailed(f"{self._description} {error}") from None
        pipes = piped(process, itertools.chain([first], feed), stderr.parse)
        context.ending.callback(pipes.close)
        ended = yield from pipes
        stderr.finish()
        self._check(ended, stderr.tail, part)

    def _check(self, ended: Ended, tail: str, part: FilePart) -> None:
        program = (f"with the input {part.path!r}, " if part.path else "") + self._description
        errors = f"its stderr ends with\n{tail}" if tail else "it wrote nothing to stderr"
        if ended.status and not grep.found_nothing(self._command.words, ended.status, tail):
            if ended.status == 1 and not tail:
                errors += " (if a grep in it has found nothing, write `grep ... || [ $? = 1 ]`)"
            raise ProgramFailed(f"{program} {ended}; {errors}", ended.status)
        if grep.dropped_matches(tail):
            raise ProgramFailed(
                f"{program} has dropped matches, because grep takes input with a NUL or "
                f"invalid bytes for binary: write `grep -a`; {errors}",
                ended.status,
            )
        if ended.unread:
            raise ProgramFailed(
                f"{program} {ended} without reading all of its input: let it read to "
                f"the end, as in `sh -c 'head -3; cat > /dev/null'`; {errors}",
                ended.status,
            )

    @property
    def _words(self) -> Sequence[str]:
        """The command line, in which a side file takes precedence over the PATH, as in Hadoop.

        A side file that is not executable and is also an argument is treated as data instead.
        """
        program, *arguments = self._command.words
        sent = self._folder / program
        is_argument = any(Path(word).name == program for word in arguments)
        if (
            "/" not in program
            and lookup.is_file(sent)
            and (os.access(sent, os.X_OK) or not is_argument)
        ):
            program = f"./{program}"
        return [program, *arguments]

    @functools.cached_property
    def _folder(self) -> Path:
        """The program's temporary working folder, with links to the job's side files."""
        context = self.context
        folder = Path(
            context.ending.enter_context(
                tempfile.TemporaryDirectory(
                    prefix="program-", dir=context.scratch, ignore_cleanup_errors=True
                )
            )
        )
        for name in context.file_names:
            assert context._engine.find_file is not None
            _link_side_file(folder, name, context._engine.find_file(name), self._command.words)
        return folder

    @property
    def _description(self) -> str:
        return f"the {self._role} {self._command.name!r}"


def _records(batches: Iterator[Batch]) -> Iterator[Pair]:
    return itertools.chain.from_iterable(batch.pairs for batch in batches)


def _counted(groups: Iterable[Group], counters: Counter[str]) -> Iterator[Group]:
    for group in groups:
        counters["reduce_input_groups"] += 1
        yield group


def _link_side_file(folder: Path, name: str, file: Path, words: Sequence[str]) -> None:
    """Link a side file into a program's folder, by its name and each relative path in `words`."""
    places = [Path(word) for word in words if "/" in word and word.rpartition("/")[2] == name]
    for place in {Path(name), *places}:
        if not place.is_absolute() and ".." not in place.parts:
            link = folder / place
            link.parent.mkdir(parents=True, exist_ok=True)
            if not lookup.exists(link):
                link.symlink_to(file)
