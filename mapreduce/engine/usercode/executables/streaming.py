"""Executables as mappers, reducers and combiners: programs in any language that read stdin.

A mapper reads the values of its records, one in a line, and writes lines `key TAB value`. A reducer
reads such lines, sorted by the bytes of their keys. It has to detect itself where a new key begins.
It writes the lines of the output. A combiner does the same with the buffered pairs of a map task.

docs/reference/streaming-protocol.md has the details. The protocol is that of Hadoop Streaming, from
its manual and the source of PipeMapRed.
"""

import contextlib
import os
import shlex
import shutil
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Any, TypeGuard

from dynamo.system import lookup
from mapreduce.api import Step
from mapreduce.data.formats.options import Spelling
from mapreduce.engine.plan.options import LineOptions, StepOptions, names
from mapreduce.engine.plan.specs import SideFile, StepSpec
from mapreduce.engine.shuffle.pieces import LineForm
from mapreduce.engine.usercode.executables import definitions
from mapreduce.errors import JobError

if TYPE_CHECKING:
    from mapreduce.engine.usercode.executables.running import ExecutableTask


@dataclass(frozen=True)
class Executable:
    """An external program to use as a mapper, reducer or combiner.

    Python code in the same job receives the program's keys and values as bytes.

    Args:
        command: The program and its arguments, quoted as for a shell. No shell is used, so
            write `bash -c '...'` for pipes. Files named by a relative path are sent with the job.
        input_separator: The separator between key and value in the program's input.
        output_separator: The separator between fields in the program's output.
        key_fields: How many output fields form the key. The rest of the line is the value.
        reads_keys: Whether a mapper's input lines include the key, as they do after another step.
        whole_files: Whether a mapper runs once per file and reads the file's raw bytes. The
            input format must be "whole".

    >>> import pathlib, tempfile
    >>> from mapreduce import Executable, Job
    >>> with tempfile.TemporaryDirectory() as folder:
    ...     book = pathlib.Path(folder, "book.txt")
    ...     _ = book.write_text("to be or\\nnot to be\\n")
    ...     job = Job("wc", mapper=Executable("tr ' ' '\\\\n'"), reducer=Executable("uniq -c"))
    ...     [line.split() for line, _ in job.run(book, runner="inline")]
    [[b'2', b'be'], [b'1', b'not'], [b'1', b'or'], [b'2', b'to']]
    """

    command: str | Sequence[str]
    input_separator: str = "\t"
    output_separator: str = "\t"
    key_fields: int = 1
    reads_keys: bool = False
    whole_files: bool = False

    def __post_init__(self) -> None:
        if not isinstance(self.command, str):
            object.__setattr__(self, "command", tuple(self.command))  # so that it is hashable
        if not self.words:
            raise JobError("the command of an executable is empty")
        if isinstance(self.command, str) and (sign := _for_a_shell(self.command)):
            raise JobError(
                f"{sign!r} in the command {self.__name__!r} needs a shell, but commands run "
                "without one: write bash -c '...' around the command"
            )
        for separator in (self.input_separator, self.output_separator):
            if not separator or "\n" in separator:
                raise JobError(
                    f"{separator!r} can't separate fields: use one or more characters, but no "
                    "newline"
                )
        if self.key_fields < 1:
            raise JobError(f"key_fields must be at least 1, not {self.key_fields}")

    @property
    def words(self) -> Sequence[str]:
        """The program and its arguments. Raises `JobError` for an unclosed quote."""
        if not isinstance(self.command, str):
            return self.command
        try:
            return shlex.split(self.command)
        except ValueError as error:
            raise JobError(f"the command {self.command!r} can't be parsed: {error}") from None

    @property
    def __name__(self) -> str:
        return self.command if isinstance(self.command, str) else shlex.join(self.command)

    @property
    def _form(self) -> LineForm:
        """The separator and key field count of the program's output lines."""
        return LineForm(self.output_separator.encode(), self.key_fields)

    def __call__(self) -> "ExecutableTask":
        # Imported late, because it loads the shuffle, which only tasks need.
        from mapreduce.engine.usercode.executables import running

        separator = self.input_separator.encode()
        return running.ExecutableTask(
            running.Command(
                self.__name__, self.words, separator, self._form, self.reads_keys, self.whole_files
            )
        )

    def files(self) -> list[str]:
        """Return the local files that the command names, which are sent with the job.

        Raises `JobError` for a program that does not exist, is not executable or does nothing.
        """
        program, *arguments = self.words
        local = [word for word in arguments if _is_local_file(word)]
        if "/" in program or not shutil.which(program):
            local[:0] = _local_program(program)
        script = program
        if Path(program).name.startswith("python"):
            script = next((word for word in arguments if not word.startswith("-")), "")
        if advice := definitions.advice(script):
            raise JobError(
                f"{advice}. If one of its imports or assignments does the work, add the line `pass`"
            )
        for word in local:
            if ".." in Path(word).parts:
                raise JobError(
                    f"{word!r} in the command {self.__name__!r} is outside of the current folder, "
                    "but tasks run in other folders: send it as a side file (--file, files=[...]) "
                    f"and write {Path(word).name!r} in the command"
                )
        return local


def is_executable_task(instance: object) -> TypeGuard["ExecutableTask"]:
    """Return whether a mapper, reducer or combiner comes from an `Executable`."""
    return hasattr(type(instance), "runs_executable")


def _for_a_shell(command: str) -> str:
    """Return the first unquoted shell operator in a command, or "".

    >>> _for_a_shell("sort | uniq -c"), _for_a_shell("cut -d '|' -f 1")
    ('|', '')
    """
    # With `posix=False` quotes are kept, so a quoted operator is not mistaken for a real one.
    signs = shlex.shlex(command, posix=False, punctuation_chars="|&;<>")
    signs.whitespace_split = True
    signs.commenters = ""
    with contextlib.suppress(ValueError):
        return next((sign for sign in signs if not sign.strip("|&;<>")), "")
    return ""


def _is_local_file(word: str) -> bool:
    try:
        return not Path(word).is_absolute() and lookup.is_file(Path(word))
    except (OSError, ValueError):  # it is too long for a path, or has a zero byte
        return False


def _local_program(program: str) -> list[str]:
    """Return `[program]` if the program must be sent with the job, and otherwise [].

    A bare name that is not in the current folder is accepted, because workers may have it.
    """
    if not lookup.is_file(Path(program)):
        if "/" not in program:
            return []
        raise JobError(f"there is no program {program!r}")
    if not os.access(program, os.X_OK):
        from mapreduce.engine.usercode.executables.piping import why_not_executable  # rarely needed

        raise JobError(definitions.advice(program) or why_not_executable(program, Path()))
    return [] if Path(program).is_absolute() else [program]


def step(lines: LineOptions, step_spec: StepSpec) -> Step:
    """Create a step from a specification that contains its commands.

    >>> comma = step(LineOptions(field_separator=","), StepSpec(mapper="./map", reducer="wc -l"))
    >>> comma.mapper.output_separator, comma.reducer.input_separator, comma.reducer.output_separator
    (',', ',', '\\t')
    """
    from mapreduce.engine.usercode.executables.fields import FirstFields  # slow to import

    inner = lines.field_separator
    outer = lines.output_separator
    of_mapper = (inner, lines.key_fields) if step_spec.reducers else (outer, 1)
    return Step(
        mapper=Executable(step_spec.mapper, inner, *of_mapper, lines.reads_keys, lines.whole_files),
        combiner=_executable(step_spec.combiner, inner, inner, lines.key_fields),
        reducer=_executable(step_spec.reducer, inner, outer),
        do_hash=FirstFields(lines.partition_fields, inner) if lines.partition_fields else None,
        **{name: getattr(step_spec, name) for name in names(StepOptions, is_code=False)},
    )


def _executable(command: str | None, *lines: Any) -> Executable | None:
    return Executable(command, *lines) if command else None


# Requirements of a job's executables -------------------------------------------------------------


def files_of(steps: Iterable[Step], mappers: Iterable[Any] = ()) -> list[str]:
    """Return the local files that a job's commands name. See `Executable.files`."""
    codes = [code for step in steps for code in (step.mapper, step.combiner, step.reducer)]
    executables = (code for code in [*codes, *mappers] if isinstance(code, Executable))
    return [file for executable in executables for file in executable.files()]


def check_installed(steps: Iterable[Step], files: Iterable[SideFile]) -> None:
    """Raise `JobError` for a program that is neither among the job's `files` nor installed here."""
    sent = {file.name for file in files}
    for step in steps:
        for code in (step.mapper, step.combiner, step.reducer):
            program = code.words[0] if isinstance(code, Executable) else None
            if program and program not in sent and not _is_installed(program):
                raise JobError(f"there is no program {program!r} on this machine")


def _is_installed(program: str) -> bool:
    return bool(shutil.which(program)) or _is_local_file(program)


def input_format(mapper: Any, name: str) -> str:
    """Return the input format for a mapper, adjusted so that an executable receives raw bytes.

    >>> input_format(Executable("cat"), "text"), input_format(Executable("cat"), "csv")
    ('text:bytes=yes', 'csv')
    """
    if not isinstance(mapper, Executable):
        return name
    if name == "files":
        raise JobError(
            f"{mapper.__name__} reads its standard input, but the format `files` yields paths: "
            "use the format `whole`, or start the program in a Python function "
            "(docs/guides/files.md)"
        )
    if mapper.whole_files and name == "text":
        name = "whole"
    if mapper.whole_files and name.partition(":")[0] != "whole":
        raise JobError(
            f"{mapper.__name__!r} reads whole files, so the input format must be whole, not "
            f"{name!r}"
        )
    options = {"text": ":bytes=yes", "whole": ":bytes=yes", "pairs": ":errors=surrogateescape"}
    return name + options.get(name, "")


def check_output(step: Step, output_format: str) -> None:
    """Raise `JobError` for an output format that can't write the lines of an executable."""
    last = step.reducer if step.reducers else step.mapper
    if isinstance(last, Executable) and Spelling.of(output_format).name in _OF_VALUES:
        raise JobError(
            f"{last.__name__!r} writes lines, which the format {output_format!r} can't convert: "
            "use the format text, and let the program write the lines of the output file"
        )


_OF_VALUES = ("csv", "tsv", "jsonlines")
