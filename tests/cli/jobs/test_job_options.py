"""Each declared option reaches a job's stored form, from Python and from the command line."""

import inspect
import typing
from pathlib import Path

import msgspec
import pytest
from click.testing import CliRunner

from dynamo.cli.jobs import job_options
from dynamo.cli.jobs.job_description import describe
from dynamo.cli.jobs.run import run
from dynamo.cli.mapreduce import main
from mapreduce import Job, Reducer, Step
from mapreduce.engine.plan import options
from mapreduce.engine.plan.options import MIB, JobOptions, LineOptions, StepOptions
from mapreduce.engine.plan.specs import Code, JobSpec
from mapreduce.errors import JobError
from mapreduce.features import checks

JOB_OPTIONS = options.declared(JobOptions)
STEP_OPTIONS = options.declared(StepOptions)
DATA_OPTIONS = [option for option in STEP_OPTIONS if not option.about.is_code]
SOURCE = "class MyMapper: ...\nclass MyReducer: ...\ndef other(key): ...\n"


def each(declared):
    return pytest.mark.parametrize("option", declared, ids=lambda option: option.name)


def other_value(option):
    """Return a valid non-default value for an option, and the arguments that set this value."""
    name = option.name.replace("_bytes", "_mib")
    flag = job_options.flag_of(name)
    if option.kind is bool:
        return not option.default, [flag]
    if option.kind is dict:
        return {"more": "csv"}, [flag, "more=csv"]
    if option.about.metavar == "SIZE":
        return 3 * MIB, [flag, "3MiB"]
    if name.endswith("_mib"):
        mib = 300 if "memory" in name else 3
        return mib * MIB, [flag, str(mib)]
    value = {int: 3, float: 0.5, str: "other" if option.about.is_code else "csv"}[option.kind]
    return value, [flag, str(value)]


def stored(spec):
    checks.check_spec(spec)
    return msgspec.msgpack.decode(msgspec.msgpack.encode(spec), type=JobSpec)


def from_command(words, source):
    given = run.make_context("run", ["-o", "out", *words]).params
    shared = {one.name: given[one.name] for one in run.params if hasattr(one, "topic")}
    return stored(describe("job", source, ("in",), "out", **shared)[0])


@pytest.fixture
def source(tmp_path):
    (tmp_path / "job.py").write_text(SOURCE)
    return tmp_path / "job.py"


# The partition options only work together with other options, so test_pipelines.py covers them.
INDEPENDENT_OPTIONS = [
    one for one in JOB_OPTIONS if one.name not in ("partition_by", "overwrite_partitions")
]


@each(INDEPENDENT_OPTIONS)
def test_job_option_is_stored_from_python_and_from_the_command_line(option, source):
    value, words = other_value(option)
    in_python = stored(Job("job", **{option.name: value})._spec(Code(), ["in"], "out"))
    for spec in (
        in_python,
        from_command(words, source),
        from_command([], with_job(source, option)),
    ):
        changed = {one.name for one in JOB_OPTIONS if getattr(spec, one.name) != one.default}
        assert (changed, getattr(spec, option.name)) == ({option.name}, value)


def with_job(source: Path, option) -> Path:
    """Write a job file that sets the option, so that no command-line flag is needed."""
    path = source.with_name("whole.py")
    path.write_text(
        f"from mapreduce import Job\njob = Job('a', {option.name}={other_value(option)[0]!r})"
    )
    return path


@each(STEP_OPTIONS)
def test_step_option_is_stored_from_the_command_line(option, source):
    value, words = other_value(option)
    assert getattr(from_command(words, source).steps[0], option.name) == value


@each([option for option in DATA_OPTIONS if option.name != "concurrency"])  # needs async code
def test_step_option_is_stored_from_python_and_for_executables(option):
    value, words = other_value(option)
    job = Job("job", reducer=Reducer, **{option.name: value})
    for spec in (
        job._spec(Code(), ["in"], "out"),
        from_command([*words, "--reducer", "cat"], None),
    ):
        assert getattr(stored(spec).steps[0], option.name) == value


@each(options.declared(LineOptions))
def test_line_format_option_is_stored_from_the_command_line(option):
    value, words = other_value(option)
    assert (
        getattr(from_command([*words, "--reducer", "cat"], None).code.lines, option.name) == value
    )


@each(INDEPENDENT_OPTIONS)
def test_the_signature_of_job_has_the_declared_type_and_default(option):
    parameter = inspect.signature(Job).parameters[option.name]
    if option.kind is not dict:
        declared = typing.get_type_hints(JobOptions)[option.name]
        declared = (
            declared | typing.Literal["partitions"] if option.name == "overwrite" else declared
        )
        assert (parameter.annotation, parameter.default) == (declared, option.default)


def test_step_has_the_declared_options_with_their_defaults():
    parameters = inspect.signature(Step).parameters
    assert parameters.keys() == {*options.names(StepOptions), "inputs", "broadcast"}
    assert [parameters[one.name].default for one in DATA_OPTIONS] == [
        one.default for one in DATA_OPTIONS
    ]


@each([option for option in JOB_OPTIONS if option.about.range])
def test_option_value_outside_the_declared_range_is_refused(option):
    least, most = option.about.range
    for wrong in (least - 1, most + 1, float("nan"), "3"):
        with pytest.raises(JobError, match=f"{option.name} must be from {least} to {most:,}, not"):
            Job("job", **{option.name: wrong})


@pytest.mark.parametrize("command", ["submit", "new_job", "run"])
def test_the_help_lists_each_option_once_under_its_topic(command):
    text = CliRunner().invoke(main, [command, "--help"]).stdout
    found, topic = [], ""
    for line in text[text.index("Options:") :].splitlines():
        if line[:1].isupper():
            topic = line.removesuffix(":")
        elif line.startswith("  --"):
            found.append((line.split()[0], topic))
    assert len(found) == len(dict(found))
    assert dict(found)["--max-attempts"] == "Limits and failures"
    for option in (*JOB_OPTIONS, *STEP_OPTIONS):
        assert dict(found)[other_value(option)[1][0]] == option.about.topic


def test_split_sizes_may_be_fractions_of_a_mib(source):
    spec = from_command(["--split-mib", "0.025", "--least-split-mib", "1e-9"], source)
    assert (spec.split_bytes, spec.least_split_bytes) == (26_215, 1)


@pytest.mark.parametrize("size", ["0", "-0.5", "nan", "inf", "1e308", "half"])
def test_an_impossible_split_size_is_refused(size):
    result = CliRunner().invoke(run, ["-o", "out", "--split-mib", size])
    assert result.exit_code == 2
    assert "Invalid value for '--split-mib'" in result.stderr
