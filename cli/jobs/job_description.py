"""Turns command-line arguments into the job specification that a runner takes.

A source file has classes with fixed names (`MyMapper`, `MyReducer`, ...), which are found without
running the file, or a complete job: a `Job` or a `Dataset` named `job`, or a function `job` that
returns one. In the second case the file is run, on the user's own machine.
"""

import os
import re
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import AbstractContextManager, nullcontext
from functools import partial
from pathlib import Path
from typing import Any

import click
import msgspec

from dynamo.cli.jobs import executable_description
from dynamo.cli.jobs.job_options import flag_of, in_bytes
from dynamo.cli.jobs.stored_source import StoredSource, refusal
from dynamo.errors import DynamoError, RequestError
from dynamo.store import Store
from mapreduce.data import formats
from mapreduce.data.formats.pickled import WritePickle
from mapreduce.data.inputs import InputSpec, url_variables
from mapreduce.data.locations import is_scan
from mapreduce.engine.plan import plan_version
from mapreduce.engine.plan.options import JobOptions, StepOptions, names
from mapreduce.engine.plan.specs import Code, JobSpec, StageHints, StepSpec
from mapreduce.engine.usercode.shipping import loading, modules, sidefiles, source_check
from mapreduce.engine.usercode.shipping.modules import importable_here, with_sibling_modules
from mapreduce.errors import NO_MODULE, SourceError
from mapreduce.features.environments import masking, requirements, variables
from mapreduce.features.environments.masked_output import masked_output
from mapreduce.runners.local import pipes


def describe(
    name: str,
    source: Path | StoredSource | None,
    inputs: tuple[str, ...],
    output: str,
    store: Store | None = None,
    local: Collection[str] = (),
    folder: str = "",
    **options: Any,
) -> tuple[JobSpec, bytes]:
    """Return a job's specification and its source code, which is empty for external programs.

    `options` are those of a `JobCommand`; the paths of side files and modules are still local.
    `store` is that of the cluster, if the job is for one, and `local` are the inputs to upload.
    `folder` is the current folder if the tasks share it; see `Code.folder`.

    Call this within `pipes.sharing_copies`, because a pipe that is sampled can't be read again.
    """
    flags = in_bytes({key: value for key, value in options.items() if value not in (None, (), {})})
    if source is None:
        spec = executable_description.executables(inputs, output, flags)
        return _with_job_options(spec, name, flags), b""
    executable_description.check_for_source(flags)
    if isinstance(source, StoredSource):
        return _stored_source_spec(name, source, inputs, output, flags), source.code
    code, defined = _read(source)
    # Running the file may change the current folder, but tasks need the modules that it imported.
    absolute_source = source.absolute()
    absolute_modules = [Path(path).absolute() for path in flags.get("modules", ())]
    if _is_complete(defined, flags):
        pipeline = plan_version.record()
        code_spec = Code(
            filename=str(source),
            job=source_check.JOB,
            explicit_params=tuple(sorted(flags.get("params", ()))),
            pipeline=pipeline,
            folder=folder,
        )
        env = variables.resolved(flags.get("env", ()))
        with variables.applied(env), masked_output(env), url_variables.using_env(env):
            job = _complete_job(code, code_spec, flags, env)
            # Make uploaded inputs relative, or they would be looked up in the store.
            measured = [os.path.relpath(path) if path in local else path for path in inputs]
            if loading.is_pipeline(job):
                pipeline = pipeline | _for_pipeline(flags, output)
                # Choose the methods of joins once and record them, because files may grow.
                pipeline |= job._join_options(store, measured, flags)
                if scan := next(filter(is_scan, inputs), None):
                    pipeline["_scan"] = scan
                job = loading.compiled(job, msgspec.structs.replace(code_spec, pipeline=pipeline))
            spec = job._spec(code_spec, inputs, output, flags.get("input_format"))
            with _copying_pipes(spec, name, flags) if store is None else nullcontext():
                pipeline = pipeline | job._inference_options(store, measured)
            code_spec = msgspec.structs.replace(code_spec, pipeline=pipeline)
            if (typed := job._compiled_with(pipeline)) is not job:
                spec = typed._spec(code_spec, inputs, output, flags.get("input_format"))
            spec = msgspec.structs.replace(spec, code=code_spec)
        flags["modules"] = absolute_modules
    else:
        spec = _one_step(code, source, inputs, output, flags, folder)
    spec = _with_job_options(spec, name, flags)
    spec = msgspec.structs.replace(
        spec, modules=modules.with_sibling_modules(spec.modules, code, absolute_source)
    )
    source_check.check_classes(code, spec)
    return spec, code


def _copying_pipes(spec: JobSpec, name: str, flags: dict[str, Any]) -> AbstractContextManager[Any]:
    """Return a context in which a local job's pipes have copies that can be sampled."""
    if not any(pipes.is_pipe(source.path) for source in spec.inputs):
        return nullcontext()
    return pipes.copied(_with_job_options(spec, name, flags), progress=True)


def source_in(words: Sequence[str], options: Mapping[str, Any]) -> Path | None:
    """Return the job's Python file from the arguments, or None for external programs."""
    if words and executable_description.is_source(words[0], options):
        return Path(words[0])
    if not any(options.get(name) for name in executable_description.PROGRAMS):
        raise click.UsageError(
            "give SOURCE, a Python file with classes, or the programs --mapper and --reducer"
        )
    return None


def default_name(source: Path | None, options: Mapping[str, Any]) -> str:
    """Derive a valid job name from the name of the source file or program.

    >>> default_name(Path("/x/word count.py"), {}), default_name(Path("/x/---.py"), {})
    ('word-count', 'job')
    """
    stem = source.stem if source else executable_description.job_name(options)
    return re.sub(r"[^A-Za-z0-9._-]+", "-", stem).strip("-._")[:100] or "job"


def _is_complete(defined: Collection[str], flags: Mapping[str, Any]) -> bool:
    """Return whether to run the `job` that a source file defines, rather than its classes."""
    return source_check.JOB in defined and "mapper" not in flags


def _stored_source_spec(
    name: str, source: StoredSource, inputs: tuple[str, ...], output: str, flags: dict[str, Any]
) -> JobSpec:
    """Build the specification for a source file from the store, without running its code."""
    path, code = source
    if _is_complete(source_check.names_in(code, str(path)), flags):
        raise refusal(path, "a file that defines `job` runs on this machine, so it")
    spec = _with_job_options(_one_step(code, path, inputs, output, flags), name, flags)
    # A job's owner trusts the job's pickles, but any user could have replaced this source.
    if isinstance(formats.writing(spec.output_format), WritePickle):
        raise refusal(path, "pickled output can run code where it is read, so it")
    source_check.check_classes(code, spec)
    return spec


def _read(source: Path) -> tuple[bytes, list[str]]:
    """Return a source file's contents and the names defined at its top level."""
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


def _complete_job(
    source: bytes, code: Code, flags: Mapping[str, Any], env: Mapping[str, str]
) -> Any:
    """Run a source file and return the `Job` or `Dataset` that it defines.

    If the file raises, the `SourceError` shows a traceback that begins in the user's code.
    """
    if own := [option for option in ("own_inputs", *names(StepOptions)) if option in flags]:
        raise RequestError(
            f"{code.filename} defines a complete job, which sets {flag_of(own[0])} itself: leave "
            "out this option, or make `job` a function with parameters and use --set"
        )
    try:
        included = with_sibling_modules(
            sidefiles.from_paths(flags.get("modules", ())), source, Path(code.filename)
        )
        with importable_here(included):
            return _with_requirements(
                flags, partial(_loaded_job, source, code, flags.get("params", {}))
            )
    except DynamoError:
        raise
    except ModuleNotFoundError as error:
        raise SourceError(f"{code.filename}: {error}; {NO_MODULE}") from None
    except Exception as error:
        from mapreduce.executor import child  # slow to import

        trace = error.__traceback__
        while trace and trace.tb_next and trace.tb_frame.f_code.co_filename == __file__:
            trace = trace.tb_next
        traceback = child.describe(error.with_traceback(trace), env)
        raise SourceError(f"{code.filename} failed when it was run:\n{traceback}") from None


def _for_pipeline(flags: dict[str, Any], output: str) -> dict[str, Any]:
    """Pop the options that affect how a `Dataset` compiles, and return them for `to_job`."""
    renamed = {"output_format": "format"}
    chosen = [name for name in ("input_format", "output_format", "partition_by") if name in flags]
    return {"output": output} | {renamed.get(name, name): flags.pop(name) for name in chosen}


def _loaded_job(source: bytes, code: Code, params: Mapping[str, str]) -> Any:
    module = loading.load_source(source, code.filename, loading.MODULE, code.folder)
    return loading.job_in(module, code, params)


def _with_requirements(flags: Mapping[str, Any], load: Callable[[], Any]) -> Any:
    """Call `load`. If an import fails, install the job's --requirements locally and retry."""
    try:
        return load()
    except ModuleNotFoundError:
        if "requirements" not in flags:
            raise
    from mapreduce.features.environments import installing  # imported late: rarely needed

    text = requirements.read(flags["requirements"])
    env = variables.resolved(flags.get("env", ()))
    sent = {Path(path).name: path for path in requirements.sent_files(text)}
    needs = JobSpec(name="job", inputs=(), output="", env=env, requirements=text)
    with installing.activated(needs, sent.__getitem__):
        return load()


def _one_step(
    source: bytes,
    path: Path,
    inputs: tuple[str, ...],
    output: str,
    flags: Mapping[str, Any],
    folder: str = "",
) -> JobSpec:
    """Build a one-step job specification from the mapper and reducer classes in a file."""
    own_inputs = flags.get("own_inputs", ())
    mappers = tuple(dict.fromkeys(mapper for mapper, _ in own_inputs))
    code = Code(filename=str(path), mappers=mappers, pipeline=plan_version.record(), folder=folder)
    input_format = flags.get("input_format", "text")
    read = [InputSpec(path, input_format) for path in inputs]
    read += [
        InputSpec(path, input_format, 1 + mappers.index(mapper)) for mapper, path in own_inputs
    ]
    options = {option: flags[option] for option in names(StepOptions) if option in flags}
    if mappers and not inputs:
        options.setdefault("mapper", mappers[0])
    hints = StageHints(is_chosen=isinstance(options.get("reducers"), int))
    steps = source_check.check_source(source, code, [StepSpec(**options, reduce_hints=hints)])
    return JobSpec(name="job", inputs=tuple(read), output=output, code=code, steps=steps)


def _with_job_options(spec: JobSpec, name: str, flags: dict[str, Any]) -> JobSpec:
    """Return `spec` with the name and the job-wide command-line options applied."""
    changes = {option: flags[option] for option in names(JobOptions) if option in flags}
    for option, value in changes.items():
        if isinstance(value, dict):  # merge with the job file's entries instead of replacing them
            changes[option] = getattr(spec, option) | value
    changes["name"] = name
    changes["env"] = spec.env | variables.resolved(flags.get("env", ()))
    masking.warn_of_short(changes["env"])
    if spec.code.job is not None:  # Other jobs find their code by these names.
        changes["steps"] = tuple(masking.masked_step(step, changes["env"]) for step in spec.steps)
    files = flags.get("files", ())
    if "requirements" in flags:
        changes["requirements"] = requirements.read(flags["requirements"])
        files = (*files, *requirements.sent_files(changes["requirements"]))
    changes["files"] = sidefiles.joined(spec.files, sidefiles.from_paths(files))
    changes["modules"] = sidefiles.joined(
        spec.modules, sidefiles.from_paths(flags.get("modules", ()))
    )
    return msgspec.structs.replace(spec, **changes)
