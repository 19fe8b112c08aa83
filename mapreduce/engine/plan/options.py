"""The options of jobs and steps, each with its type, default, range and help.

The stored form (`mapreduce.engine.plan.specs`), the checks (`mapreduce.features.checks`) and
the command line (`dynamo.cli.jobs.job_options`) are derived from these classes.

To add an option, add a field here, and either a parameter of the same name to `mapreduce.Job`
or a field to `mapreduce.Step`. Jobs that were stored earlier get the default. An option is
included in task fingerprints unless `mapreduce.features.reuse.fingerprints` lists it as harmless.
"""

import functools
import math
import numbers
import re
import typing
from collections.abc import Callable, Iterable, Mapping
from typing import Annotated, Any, Literal, NamedTuple

import msgspec

from mapreduce.api.option_values import as_flag, as_int, as_str
from mapreduce.errors import JobError

MIB = 1 << 20
REDUCERS_LIMIT = 10_000
LABELS_LIMIT = 20
LABEL_CHARACTERS = 100
CONCURRENCY = 16
"""The default of `concurrency` for async mappers."""

CODE = "Code"
SHUFFLE = "Partitions and order"
PROGRAMS = "Lines of programs, without SOURCE"
FILES = "Input and output"
TASKS = "Size of tasks"
NEEDS = "What tasks need"
FAILURES = "Limits and failures"
SHARING = "Beside other jobs"
REUSE = "Reuse of finished work"
TOPICS = CODE, FILES, SHUFFLE, TASKS, NEEDS, FAILURES, REUSE, SHARING, PROGRAMS
"""The headings under which `--help` groups the options, in display order."""


class Option(NamedTuple):
    """An option's help text and validation rules, attached to its field with `Annotated`."""

    topic: str
    help: str
    range: tuple[float, float] | None = None
    """The minimum and maximum of a numeric option."""
    flag: str = ""
    """The command-line flag, if it can't be derived from the option's name."""
    metavar: str = ""
    default_text: str = ""
    """How `--help` describes the default, if the value itself would be unclear."""
    is_code: bool = False
    """True if `Step` takes a class or function here; the specification stores only its name."""
    word: str = ""
    """A word, such as "auto", that is accepted instead of a number."""
    check: Callable[[Any], object] = lambda value: None
    """Raises `JobError` for a value that is not valid."""
    rounding: Callable[[Any], int] | None = None
    """Rounds a fraction that is passed for an integer option. If None, fractions are refused."""


def checked_labels(labels: object) -> dict[str, str]:
    """Return a validated copy of a job's labels, or raise `JobError`."""
    if not isinstance(labels, Mapping):
        raise JobError(f'labels must be a dict such as {{"team": "search"}}, not {labels!r:.80}')
    if len(labels) > LABELS_LIMIT:
        raise JobError(f"a job has at most {LABELS_LIMIT} labels, not {len(labels)}")
    for key, value in labels.items():
        if not (_is_short_line(key) and re.fullmatch(r"[A-Za-z0-9][A-Za-z0-9._-]*", key)):
            raise JobError(
                f"{key!r:.120} is not a valid key of a label: use 1 to {LABEL_CHARACTERS} letters, "
                "digits, '.', '_' or '-', and begin with a letter or digit"
            )
        if not _is_short_line(value):
            raise JobError(
                f"the label {key} must be a string of at most {LABEL_CHARACTERS} printable "
                f"characters, not {value!r:.120}"
            )
    return {as_str(key): as_str(value) for key, value in labels.items()}


def _is_short_line(text: object) -> bool:
    return isinstance(text, str) and text.isprintable() and len(text) <= LABEL_CHARACTERS


def _refuse_bool(limit: object) -> None:
    # Elsewhere False means 0 and therefore "no limit", but here 0 is the strictest limit.
    if isinstance(limit, bool):
        raise JobError(f"max_rejects must be a number of items, or None for no limit, not {limit}")


def _code(topic: str, metavar: str, help: str, default_text: str = "") -> Option:
    return Option(topic, help, metavar=metavar, default_text=default_text, is_code=True)


# fmt: off
class JobOptions(msgspec.Struct, frozen=True, kw_only=True):
    """The options of a job as a whole. Sizes are in bytes."""

    output_format: Annotated[str, Option(
        FILES, "One of text (key TAB value), tsv, csv, jsonlines, pickle, raw, parquet and files. "
        "Options follow a colon, as in text:compress=gzip.", metavar="FORMAT",
    )] = "text"
    outputs: Annotated[dict[str, str], Option(
        FILES, "Further outputs with their formats, for context.emit(..., to=NAME).",
        flag="--named-output", metavar="NAME=FORMAT",
    )] = {}
    merged: Annotated[bool, Option(
        FILES, "Write one output file instead of one per reducer.",
    )] = False
    overwrite: Annotated[bool, Option(
        FILES, "Replace the output of an earlier job, once the new one is complete. For "
        "keys:PREFIX, delete the keys that have no new result.",
    )] = False
    overwrite_partitions: Annotated[bool, Option(
        FILES, "Replace only the partitions for which the job has rows; needs --partition-by.",
    )] = False
    append: Annotated[bool, Option(
        FILES, "Add the job's files to those of earlier jobs.",
    )] = False
    partition_by: Annotated[str, Option(
        FILES, "Write rows into folders such as year=2024, by these fields of the values.",
        metavar="NAME,...",
    )] = ""
    params: Annotated[dict[str, str], Option(
        CODE, "Parameters: context.params[NAME], or arguments of the function `job`.",
        flag="--set", metavar="NAME=VALUE",
    )] = {}
    profile: Annotated[bool, Option(
        CODE, "Sample all tasks, and show the lines of the job's code that take the most time.",
    )] = False

    split_bytes: Annotated[int | None, Option(
        TASKS, "Maximum input size of a map task.", (1, 1 << 40), rounding=math.ceil,
        default_text="what suits the input; at most 16 MiB for up to 8 GiB",
    )] = None
    least_split_bytes: Annotated[int, Option(
        TASKS, "Minimum input size of a map task.", (0, 1 << 40), rounding=math.ceil,
    )] = 0
    task_per_file: Annotated[bool, Option(
        TASKS, "Run one map task per input file, whatever its size.",
    )] = False
    combine_files: Annotated[bool, Option(
        TASKS, "Let a map task read several small files.",
    )] = True
    memory_bytes: Annotated[int, Option(
        TASKS, "How much a task buffers before it spills to disk.", (MIB, 1 << 40),
        rounding=math.ceil,
    )] = 256 * MIB

    max_attempts: Annotated[int, Option(
        FAILURES, "Fail the job when a task has failed this many times.", (1, 100),
        rounding=math.ceil,
    )] = 4
    time_limit_s: Annotated[float, Option(
        FAILURES, "An attempt fails if it runs longer than this.", (0, 10**9),
        default_text="0, no limit",
    )] = 0.0
    memory_limit_bytes: Annotated[int, Option(
        FAILURES, "An attempt fails if it uses more memory than this.", (0, 1 << 50),
        flag="--memory-limit", default_text="0, no limit", rounding=math.ceil,
    )] = 0
    skip_bad_records: Annotated[int, Option(
        FAILURES, "Records that each task may skip because the job's code fails on them.",
        (0, 10**9), rounding=math.floor,
    )] = 0
    max_rejects: Annotated[int | None, Option(
        FAILURES, "Fail the job if it rejects or skips more than this many items in total. "
        "Without it, a job fails only if errors drop most items and it would replace an output.",
        (0, 10**18), default_text="no limit", check=_refuse_bool,
    )] = None

    reuse: Annotated[bool, Option(
        REUSE, "Skip tasks that have finished before with the same input, code and options, and "
        "keep new results for later runs.",
    )] = False
    reuse_despite_changes: Annotated[bool, Option(
        REUSE, "Like --reuse, but also skip the tasks that the last run finished, even though the "
        "code has changed.",
    )] = False
    reuse_check: Annotated[bool, Option(
        REUSE, "Like --reuse, but rerun a sample of the skipped tasks, and fail if a result "
        "differs.",
    )] = False

    labels: Annotated[dict[str, str], Option(
        SHARING, "Labels, by which `mapreduce jobs` finds the job.",
        flag="--label", metavar="KEY=VALUE", check=checked_labels,
    )] = {}
    priority: Annotated[float, Option(
        SHARING, "The job's weight among your jobs: priority 2 gets twice the slots of priority 1.",
        (0.001, 1000),
    )] = 1.0
    max_running: Annotated[int, Option(
        SHARING, "Maximum number of tasks that run at the same time.", (0, 10**9),
        default_text="0, no limit", rounding=math.ceil,
    )] = 0
    slow_start: Annotated[float, Option(
        SHARING, "Reduce tasks may start when this fraction of the map tasks is done.", (0, 1),
        metavar="PART",
    )] = 0.05
    backups: Annotated[bool | None, Option(
        SHARING, "Start second attempts of slow tasks near the end of a stage.",
        default_text="yes, except in steps with async mappers",
    )] = None


class StepOptions(msgspec.Struct, frozen=True, kw_only=True):
    """The options of `mapreduce.Step`, with names instead of classes and functions.

    If `mapper` is "" or another name is None, the default name (such as `MyMapper`) is looked
    up in the job's source file, if there is one.
    """

    mapper: Annotated[str, _code(
        CODE, "CLASS|COMMAND", "Class or function in SOURCE, or else a program.", "MyMapper",
    )] = ""
    reducer: Annotated[str | None, _code(
        CODE, "CLASS|COMMAND", "Class or function in SOURCE, or else a program.", "MyReducer",
    )] = None
    combiner: Annotated[str | None, _code(
        CODE, "NAME|COMMAND",
        "A class in SOURCE, or a function that combines two values. Without SOURCE, a program.",
        "MyCombiner if defined",
    )] = None
    concurrency: Annotated[int, Option(
        CODE, "Maximum number of concurrent calls of an async mapper in each task.", (0, 10_000),
        default_text=str(CONCURRENCY), rounding=math.ceil,
    )] = 0

    reducers: Annotated[int | Literal["auto"], Option(
        SHUFFLE, "Number of reduce tasks and output files. With 0, the mappers write the output. "
        "With auto, the number depends on the input size.", (0, REDUCERS_LIMIT), word="auto",
    )] = 1
    partitioner: Annotated[str | None, _code(
        SHUFFLE, "NAME", "Partitioner class in SOURCE.", "MyPartitioner if defined",
    )] = None
    do_hash: Annotated[str | None, _code(
        SHUFFLE, "FUNCTION", "Function in SOURCE that returns an int for a key; the partition is "
        "that modulo the number of reducers.", "do_hash if defined",
    )] = None
    sort_key: Annotated[str | None, _code(
        SHUFFLE, "FUNCTION", "Function in SOURCE: keys are sorted by its result.",
    )] = None
    group_key: Annotated[str | None, _code(
        SHUFFLE, "FUNCTION", "Function in SOURCE: keys with the same result are reduced together.",
    )] = None
    sort_values: Annotated[bool | str, _code(SHUFFLE, "", "Sort the values of each key.")] = False
    descending: Annotated[bool, Option(SHUFFLE, "Sort keys in descending order.")] = False
    total_order: Annotated[bool, Option(
        SHUFFLE, "Sort keys across all output files, not only within each.",
    )] = False
    max_splits: Annotated[int, Option(
        TASKS, "Read only this many splits, from the beginning of the input.", (0, 10**9),
        default_text="0, all",
    )] = 0
    stable_splits: Annotated[bool, Option(
        TASKS, "Split the output of earlier steps at boundaries that don't depend on its size, so "
        "that --reuse can skip more tasks.",
    )] = False

    cpus: Annotated[int, Option(
        NEEDS, "CPUs to reserve for each task. Libraries such as numpy start this many threads.",
        (0, 10_000), default_text="0, those of one slot",
    )] = 0
    memory: Annotated[int, Option(
        NEEDS, "Memory that is reserved for each task, such as 4GiB.", (0, 1 << 50),
        metavar="SIZE", default_text="none",
    )] = 0
    gpus: Annotated[int, Option(
        NEEDS, "GPUs that are reserved for each task.", (0, 1000),
    )] = 0


class LineOptions(msgspec.Struct, frozen=True, kw_only=True):
    """The line format of executables, for jobs of kind "executables"."""

    field_separator: Annotated[str, Option(
        PROGRAMS, "Separates the fields in lines from mappers to reducers.", default_text="a tab",
    )] = "\t"
    output_separator: Annotated[str, Option(
        PROGRAMS, "Separates key and value in the output.", default_text="a tab",
    )] = "\t"
    key_fields: Annotated[int, Option(
        PROGRAMS, "Number of leading fields that are the key.", (1, 10**9),
    )] = 1
    partition_fields: Annotated[int, Option(
        PROGRAMS, "Number of leading key fields that select the reducer.", (0, 10**9),
        default_text="all",
    )] = 0
    reads_keys: bool = False
    """Derived from the input format, as is `whole_files`. Users set neither directly."""
    whole_files: bool = False
# fmt: on


class Declared(NamedTuple):
    """The declaration of one option. If its type is a union, `kind` is the first member."""

    name: str
    kind: type
    default: Any
    about: Option


@functools.cache
def declared(options: type[msgspec.Struct]) -> tuple[Declared, ...]:
    """Return the options that a class such as `JobOptions` declares.

    >>> [(o.kind, o.default) for o in declared(JobOptions) if o.name == "max_attempts"]
    [(<class 'int'>, 4)]
    """
    defaults = options()
    return tuple(
        Declared(name, _kind(hint.__origin__), getattr(defaults, name), hint.__metadata__[0])
        for name, hint in typing.get_type_hints(options, include_extras=True).items()
        if typing.get_origin(hint) is Annotated
    )


def names(options: type[msgspec.Struct], *, is_code: bool | None = None) -> tuple[str, ...]:
    """Return the names of a class's options, optionally filtered by `Option.is_code`."""
    return tuple(o.name for o in declared(options) if is_code in (None, o.about.is_code))


def _kind(hint: Any) -> Any:
    return dict if typing.get_origin(hint) is dict else next(iter(typing.get_args(hint)), hint)


def converted(options: type[msgspec.Struct], values: object) -> dict[str, Any]:
    """Return the attributes of `values` that `options` declares, each with its declared type.

    Code is returned unchanged. So is a value such as "3" for a number, which `check` refuses.

    >>> converted(JobOptions, JobOptions(memory_bytes=256e6))["memory_bytes"]
    256000000
    """
    return {
        option.name: _converted(option, getattr(values, option.name))
        for option in declared(options)
    }


def _converted(option: Declared, value: Any) -> Any:
    option.about.check(value)
    if option.about.is_code or (value is None and option.default is None):
        return value
    if option.kind is bool:
        return as_flag(value)
    if option.kind is dict:
        return {as_str(key): as_str(entry) for key, entry in value.items()}
    if not isinstance(value, numbers.Real) or option.about.range is None:
        return as_str(value)
    check_range(option.name, value, *option.about.range)  # rounding could hide a wrong value
    if option.kind is float:
        return float(value)
    return as_int(option.name, value, option.about.rounding)


def check(options: type[msgspec.Struct], values: object) -> None:
    """Raise `JobError` if an attribute of `values` is not valid for its option."""
    for name, _, default, about in declared(options):
        value = getattr(values, name)
        about.check(value)
        is_word = bool(about.word) and value == about.word
        if about.range is not None and not (is_word or (value is None and default is None)):
            check_range(name, value, *about.range)


def check_range(name: str, value: Any, least: float, most: float) -> None:
    """Raise `JobError` unless `value` is a number from `least` to `most`."""
    is_number = isinstance(value, numbers.Real)
    if not (is_number and least <= value <= most):
        raise JobError(f"{name} must be from {least} to {most:,}, not {value!r}")


def suggestion(name: str, known: Iterable[str]) -> str:
    """Return a "did you mean" suffix for the error about an unknown option, or "".

    >>> suggestion("overwite", ["overwrite", "reuse"]), suggestion("colour", ["reuse"])
    (' (did you mean overwrite?)', '')
    """
    import difflib  # only errors need it

    return "".join(
        f" (did you mean {match}?)" for match in difflib.get_close_matches(name, known, 1, 0.75)
    )
