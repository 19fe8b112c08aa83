"""Builds the specification of a job whose mapper and reducer are external programs.

The first word after the job's name is its SOURCE if it ends in .py; then --mapper, --reducer and
--combiner name classes. Without SOURCE they are programs.
"""

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from dynamo.cli.jobs.job_options import flag_of
from dynamo.errors import RequestError
from mapreduce.data.inputs import InputSpec
from mapreduce.engine.plan import plan_version
from mapreduce.engine.plan.options import LineOptions, StepOptions, names
from mapreduce.engine.plan.specs import Code, JobSpec, StageHints, StepSpec
from mapreduce.engine.usercode.executables import streaming
from mapreduce.engine.usercode.executables.streaming import Executable
from mapreduce.engine.usercode.shipping import sidefiles

PROGRAMS = ("mapper", "reducer", "combiner")
LINES = names(LineOptions)
_FOR_CLASSES = (
    *(name for name in names(StepOptions, is_code=True) if name not in PROGRAMS),
    *("own_inputs", "modules", "outputs", "concurrency"),
)
"""Options that apply only to Python jobs, and are refused for external programs."""


def is_source(first: str, options: Mapping[str, Any]) -> bool:
    """Return whether the first argument is the job's Python source, rather than an input.

    Raises `RequestError` if that is ambiguous.

    >>> is_source("wc.py", {"mapper": "Words"}), is_source("book.txt", {"mapper": "./map"})
    (True, False)
    """
    programs = {name: options[name] for name in PROGRAMS if options.get(name)}
    if not programs:
        return True
    commands = {name: value for name, value in programs.items() if not value.isidentifier()}
    if not first.endswith(".py"):
        return False
    if commands:
        [option, value] = next(iter(commands.items()))
        raise RequestError(
            f"{first!r} is Python source, but --{option} {value!r} is not the name of a class in "
            "it; to run programs, leave out SOURCE; if this is an input file, write it as "
            f"'{first[:-2]}[p]y'"
        )
    return True


def check_for_source(options: Mapping[str, Any]) -> None:
    """Raise `RequestError` if a Python job was given options meant for external programs."""
    _refuse(
        options,
        LINES,
        "is for programs, not for a Python SOURCE; remove the option, or leave out SOURCE and "
        "give --mapper and --reducer as commands",
    )


def executables(inputs: Sequence[str], output: str, options: Mapping[str, Any]) -> JobSpec:
    """Return the specification of a job that runs external programs, after checking them."""
    advice = "give a SOURCE that ends in .py, and the names of its classes"
    _refuse(options, _FOR_CLASSES, f"is for classes: {advice}")
    if params := options.get("params"):
        check_params(params)
    if not inputs:
        raise RequestError("the job has no input: name at least one")
    input_format = options.get("input_format", "text")
    lines = LineOptions(
        **{name: _separator(options[name]) for name in LINES if name in options},
        reads_keys=input_format.partition(":")[0] in ("pairs", "pickle"),
        whole_files=input_format.partition(":")[0] == "whole",
    )
    plain = {name: options[name] for name in names(StepOptions, is_code=False) if name in options}
    step = StepSpec(
        mapper=options.get("mapper", "cat"),
        combiner=options.get("combiner"),
        reduce_hints=StageHints(is_chosen=isinstance(options.get("reducers"), int)),
        **plain | _reducing(options),
    )
    programs = streaming.step(lines, step)
    streaming.check_output(programs, options.get("output_format", "text"))
    read = streaming.input_format(programs.mapper, input_format)
    return JobSpec(
        name="job",
        inputs=tuple(InputSpec(path, read) for path in inputs),
        output=output,
        code=Code(kind="executables", lines=lines, pipeline=plan_version.record()),
        steps=(step,),
        files=sidefiles.from_paths(streaming.files_of([programs])),
    )


def check_here(spec: JobSpec) -> None:
    """Before a local run, raise if one of the job's programs is not installed."""
    if spec.code.kind == "executables":
        steps = [streaming.step(spec.code.lines, step) for step in spec.steps]
        streaming.check_installed(steps, spec.files)


def job_name(options: Mapping[str, Any]) -> str:
    """Derive a job name from the mapper or reducer command: `bin/map.py -x` gives "map"."""
    command = options.get("mapper") or options.get("reducer")
    return Path(Executable(command).words[0]).stem if command else "job"


def _refuse(options: Mapping[str, Any], refused: Sequence[str], why: str) -> None:
    if wrong := [name for name in refused if name in options]:
        raise RequestError(f"{flag_of(wrong[0])} {why}")


def _reducing(options: Mapping[str, Any]) -> dict[str, Any]:
    """Return the step's reducer settings. Without --reducer or --reducers the job is map-only."""
    if "reducer" not in options and not options.get("reducers"):
        return {"reducers": 0}
    return {"reducer": options.get("reducer", "cat"), "reducers": options.get("reducers", 1)}


def _separator(value: Any) -> Any:
    """Accept \\t for a tab, which is hard to type on a command line."""
    return value.replace("\\t", "\t") if isinstance(value, str) else value


# Hadoop Streaming --------------------------------------------------------------------------------

_SEPARATOR = "--field-separator CHARACTERS"
_ATTEMPTS = "--max-attempts COUNT"
_INSTEAD: Mapping[str, str] = {
    "mapreduce.job.reduces": "--reducers COUNT",
    "mapreduce.job.priority": "--priority NUMBER",
    "mapreduce.job.reduce.slowstart.completedmaps": "--slow-start PART",
    "mapreduce.map.maxattempts": _ATTEMPTS,
    "mapreduce.reduce.maxattempts": _ATTEMPTS,
    "mapreduce.map.speculative": "--no-backups",
    "mapreduce.reduce.speculative": "--no-backups",
    "mapreduce.map.skip.maxrecords": "--skip-bad-records COUNT",
    "mapreduce.reduce.skip.maxgroups": "--skip-bad-records COUNT",
    "mapreduce.input.fileinputformat.split.maxsize": "--split-mib MIB",
    "mapreduce.input.fileinputformat.split.minsize": "--least-split-mib MIB, or --task-per-file",
    "mapreduce.output.fileoutputformat.compress": "--output-format text:compress=gzip",
    "mapreduce.output.fileoutputformat.compress.codec": "--output-format text:compress=gzip",
    "mapreduce.output.textoutputformat.separator": "that separator in your reducer's output",
    "textinputformat.record.delimiter": "--input-format whole, and cut records in the mapper",
    "stream.map.output.field.separator": _SEPARATOR,
    "stream.reduce.input.field.separator": _SEPARATOR,
    "mapreduce.map.output.key.field.separator": _SEPARATOR,
    "map.output.key.field.separator": _SEPARATOR,
    "stream.reduce.output.field.separator": "--output-separator CHARACTERS",
    "stream.num.map.output.key.fields": "--key-fields COUNT",
    "num.key.fields.for.partition": "--partition-fields COUNT",
    "mapreduce.partition.keypartitioner.options": "--partition-fields COUNT",
    "mapreduce.partition.keycomparator.options": (
        "--descending, or let the mapper write keys whose bytes are in order"
    ),
    "stream.non.zero.exit.is.failure": "bash -c 'PROGRAM || true' as the program",
}
"""Properties of Hadoop Streaming, and what to use here instead."""


def check_params(params: Mapping[str, str]) -> None:
    """Raise `RequestError` if --set names a Hadoop property that would have no effect here.

    >>> check_params({"stop.words": "a the"})
    >>> check_params({"mapred.reduce.tasks": "4"})
    Traceback (most recent call last):
        ...
    dynamo.errors.RequestError: --set mapred.reduce.tasks=4 has no effect: use --reducers COUNT
    """
    from mapreduce.hadoop.names import SAME_NAMES  # slow to import

    for name, value in params.items():
        for same in SAME_NAMES.get(name, (name,)):
            if same in _INSTEAD:
                raise RequestError(f"--set {name}={value} has no effect: use {_INSTEAD[same]}")
