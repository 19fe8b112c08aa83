"""From command-line arguments to the job specification that a runner takes.

A source file has classes with fixed names (`MyMapper`, `MyReducer`, ...), which are found without
running the file, or a complete job: a `Job` named `job`, or a function `job` that returns one. In
the second case the file is run, on the user's own machine.
"""

import re
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Any

import click
import msgspec

from dynamo.cli.jobs import executable_description
from dynamo.cli.jobs.executable_description import option_text
from dynamo.errors import DynamoError, RequestError
from mapreduce.data.inputs import InputSpec
from mapreduce.errors import NO_MODULE, SourceError
from mapreduce.jobs.specs import Code, JobSpec, StepSpec
from mapreduce.tasks import child
from mapreduce.usercode.shipping import loading, modules, sidefiles, source_check
from mapreduce.usercode.shipping.modules import importable_here, with_beside

MIB = 1 << 20


def name_value_pairs(
    ctx: click.Context, parameter: click.Parameter, given: tuple[str, ...]
) -> dict[str, str]:
    """NAME=VALUE options as a dict."""
    pairs = [text.partition("=") for text in given]
    if wrong := [name + equals for name, equals, _ in pairs if not (name and equals)]:
        raise click.BadParameter(f"{wrong[0]!r} is not of the form NAME=VALUE")
    return {name: value for name, _, value in pairs}


def job_options(command: Callable[..., Any]) -> Callable[..., Any]:
    """The options that `new_job`, `submit` and `run` share."""
    for option in reversed(_OPTIONS):
        command = option(command)
    return command


_OPTIONS = (
    click.option("--reducers", type=click.IntRange(0), default=None,
                 help="Number of reduce tasks and output files; 0: the output is that of the "
                      "mappers.  [default: 1]"),
    click.option("--mapper", metavar="CLASS|COMMAND",
                 help="Mapper class in SOURCE; without SOURCE a program.  [default: MyMapper]"),
    click.option("--reducer", metavar="CLASS|COMMAND",
                 help="Reducer class in SOURCE; without SOURCE a program.  [default: MyReducer]"),
    click.option("--combiner", metavar="NAME|COMMAND",
                 help="Combiner in SOURCE: a class, or a function of two values; without "
                      "SOURCE a program.  [default: MyCombiner if defined]"),
    click.option("--field-separator", metavar="TEXT",
                 help="Programs: separates the fields in lines from mappers to reducers.  "
                      "[default: a tab]"),
    click.option("--output-separator", metavar="TEXT",
                 help="Programs: separates key and value in the output.  "
                      "[default: a tab]"),
    click.option("--key-fields", type=click.IntRange(1),
                 help="Programs: number of fields that are the key.  [default: 1]"),
    click.option("--partition-fields", type=click.IntRange(1),
                 help="Programs: number of key fields that select the reducer.  [default: all]"),
    click.option("--partitioner", metavar="NAME",
                 help="Partitioner class in SOURCE.  [default: MyPartitioner if defined]"),
    click.option("--do-hash", metavar="FUNCTION",
                 help="Function in SOURCE that returns an int for a key; the partition is that "
                      "modulo the number of reducers.  [default: do_hash if defined]"),
    click.option("--sort-key", metavar="FUNCTION",
                 help="Function in SOURCE: keys are sorted by its result."),
    click.option("--group-key", metavar="FUNCTION",
                 help="Function in SOURCE: keys with the same result are reduced together."),
    click.option("--sort-values", is_flag=True, default=None, help="Sort the values of each key."),
    click.option("--descending", is_flag=True, default=None, help="Sort keys in descending order."),
    click.option("--total-order", is_flag=True, default=None,
                 help="Sort keys across all output files, not only within each."),
    click.option("--input-for", "own_inputs", nargs=2, multiple=True, metavar="CLASS PATH",
                 help="Another input with its own mapper in SOURCE, for joins."),
    click.option("--input-format", default=None, metavar="FORMAT",
                 help="text, pairs, tsv, csv, jsonlines, whole, pickle, parquet, fixed:size=N; "
                      "with options as in text:errors=replace: docs/formats.md.  [default: text]"),
    click.option("--output-format", default=None, metavar="FORMAT",
                 help="text (key TAB value), tsv, csv, jsonlines, pickle, raw, parquet; with "
                      "options as in text:compress=gzip.  [default: text]"),
    click.option("--named-output", "outputs", multiple=True, metavar="NAME=FORMAT",
                 callback=name_value_pairs,
                 help="An additional output, for context.emit(..., to=NAME)."),
    click.option("--merged", is_flag=True, default=None,
                 help="Write one output file instead of one per reducer."),
    click.option("--set", "params", multiple=True, metavar="NAME=VALUE", callback=name_value_pairs,
                 help="A job parameter: context.params[NAME], or an argument of `job`."),
    click.option("--file", "files", multiple=True, metavar="PATH",
                 help="A side file, available as context.file(NAME)."),
    click.option("--module", "modules", multiple=True, metavar="PATH",
                 help="A module, package folder or zip that SOURCE imports; modules in the folder "
                      "of SOURCE are included automatically."),
    click.option("--split-mib", type=click.IntRange(1, 1024), default=None,
                 help="Maximum MiB of input per map task.  [default: 16]"),
    click.option("--least-split-mib", type=click.IntRange(0, 1024), default=None,
                 help="Minimum MiB of input per map task.  [default: 0]"),
    click.option("--task-per-file", is_flag=True, default=None,
                 help="Run one map task per input file, whatever its size."),
    click.option("--memory-mib", type=click.IntRange(1), default=None,
                 help="MiB of pairs that a task buffers before it spills to disk.  [default: 256]"),
    click.option("--max-attempts", type=click.IntRange(1, 100), default=None,
                 help="Attempts of a task before the job fails.  [default: 4]"),
    click.option("--time-limit", "time_limit_s", type=click.FloatRange(0), metavar="SECONDS",
                 help="Time limit for a task attempt.  [default: 0, none]"),
    click.option("--memory-limit", "memory_limit_mib", type=click.IntRange(0), metavar="MIB",
                 help="Memory limit for a task attempt.  [default: 0, none]"),
    click.option("--skip-bad-records", type=click.IntRange(0), metavar="COUNT",
                 help="Records that each task may skip because the job's code fails on them.  "
                      "[default: 0]"),
    click.option("--priority", type=click.FloatRange(0.001, 1000),
                 help="The job's share of the slots relative to other jobs.  [default: 1]"),
    click.option("--max-running", type=click.IntRange(0),
                 help="Maximum number of tasks that run at the same time.  [default: 0, no limit]"),
    click.option("--slow-start", type=click.FloatRange(0, 1), metavar="PART",
                 help="Start reduces when this fraction of the maps is done.  [default: 0.05]"),
    click.option("--no-backups", "backups", flag_value=False, default=None,
                 help="Don't start backups of slow tasks."),
)  # fmt: skip


def describe(
    name: str, source: Path | None, inputs: tuple[str, ...], output: str, **options: Any
) -> tuple[JobSpec, bytes]:
    """The specification of a job and the bytes of its code, which are empty without SOURCE.

    `options` are those of `job_options`; the paths of side files and modules are still local.
    """
    given = {option: value for option, value in options.items() if value not in (None, (), {})}
    if source is None:
        spec = executable_description.executables(inputs, output, given)
        return _changed(spec, name, given), b""
    executable_description.check_for_source(given)
    code, names = _read(source)
    if source_check.JOB in names and "mapper" not in given:
        code_spec = Code(filename=str(source), job=source_check.JOB)
        job = _complete_job(code, code_spec, given)
        spec = job.spec(code_spec, inputs, output, given.get("input_format"))
    else:
        spec = _one_step(code, source, inputs, output, given)
    spec = _changed(spec, name, given)
    spec = msgspec.structs.replace(spec, modules=modules.with_beside(spec.modules, code, source))
    source_check.check_classes(code, spec)
    return spec, code


def source_in(words: Sequence[str], options: Mapping[str, Any]) -> Path | None:
    """The Python file with the job's code; None for a job of programs."""
    if words and executable_description.is_source(words[0], options):
        return Path(words[0])
    if not any(options.get(name) for name in executable_description.PROGRAMS):
        raise click.UsageError(
            "give SOURCE, a Python file with classes, or the programs --mapper and --reducer"
        )
    return None


def default_name(source: Path | None, options: Mapping[str, Any]) -> str:
    """A job name made from a file name.

    >>> default_name(Path("/x/word count.py"), {}), default_name(Path("/x/---.py"), {})
    ('word-count', 'job')
    """
    stem = source.stem if source else executable_description.job_name(options)
    return re.sub(r"[^A-Za-z0-9._-]+", "-", stem).strip("-._")[:100] or "job"


def _read(source: Path) -> tuple[bytes, list[str]]:
    """A source file, and the names defined at its top level."""
    expected = "SOURCE must be the Python file with the job's classes"
    try:
        code = source.read_bytes()
        return code, source_check.names_in(code, str(source))
    except OSError as error:
        raise SourceError(f"{source}: {error.strerror}; {expected}") from None
    except SourceError as error:
        if source.suffix == ".py":
            raise
        raise SourceError(f"{error}; {expected}") from None


def _complete_job(source: bytes, code: Code, given: Mapping[str, Any]) -> Any:
    """The `Job` that a source file defines. A traceback of the file's own errors begins in it."""
    if own := [option for option in ("own_inputs", *StepSpec.__struct_fields__) if option in given]:
        raise RequestError(
            f"{code.filename} defines a complete job, which sets {option_text(own[0])} itself: "
            "leave it out, or make `job` a function with parameters and use --set"
        )
    try:
        included = with_beside(
            sidefiles.given(given.get("modules", ())), source, Path(code.filename)
        )
        with importable_here(included):
            module = loading.load_source(source, code.filename, "mapreduce_job")
            return loading.job_in(module, code, given.get("params", {}))
    except DynamoError:
        raise
    except ModuleNotFoundError as error:
        raise SourceError(f"{code.filename}: {error}; {NO_MODULE}") from None
    except Exception as error:
        assert error.__traceback__ is not None
        traceback = child.describe(error.with_traceback(error.__traceback__.tb_next))
        raise SourceError(f"{code.filename} failed when it was run:\n{traceback}") from None


def _one_step(
    source: bytes, path: Path, inputs: tuple[str, ...], output: str, given: Mapping[str, Any]
) -> JobSpec:
    """The job of the classes in a source file."""
    own_inputs = given.get("own_inputs", ())
    mappers = tuple(dict.fromkeys(mapper for mapper, _ in own_inputs))
    code = Code(filename=str(path), mappers=mappers)
    input_format = given.get("input_format", "text")
    read = [InputSpec(path, input_format) for path in inputs]
    read += [
        InputSpec(path, input_format, 1 + mappers.index(mapper)) for mapper, path in own_inputs
    ]
    options = {option: given[option] for option in StepSpec.__struct_fields__ if option in given}
    if mappers and not inputs:
        options.setdefault("mapper", mappers[0])
    steps = source_check.check_source(source, code, [StepSpec(**options)])
    return JobSpec(name="job", inputs=tuple(read), output=output, code=code, steps=steps)


def _changed(spec: JobSpec, name: str, given: dict[str, Any]) -> JobSpec:
    """`spec` with the options of the job as a whole."""
    changes = {option: given[option] for option in JobSpec.__struct_fields__ if option in given}
    changes["name"] = name
    for option in ("split", "least_split", "memory", "memory_limit"):
        if f"{option}_mib" in given:
            changes[f"{option}_bytes"] = given[f"{option}_mib"] * MIB
    changes["outputs"] = spec.outputs | given.get("outputs", {})
    changes["params"] = spec.params | given.get("params", {})
    changes["files"] = sidefiles.joined(spec.files, sidefiles.given(given.get("files", ())))
    changes["modules"] = sidefiles.joined(spec.modules, sidefiles.given(given.get("modules", ())))
    return msgspec.structs.replace(spec, **changes)
