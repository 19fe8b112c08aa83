"""Tests of checking a job's source file before it runs, and of loading the file in tasks."""

import traceback
from pathlib import Path
from typing import Any

import pytest

from dynamo.cli.jobs.job_description import describe
from mapreduce import Mapper, Reducer, Step
from mapreduce.engine.plan.specs import Code, StepSpec
from mapreduce.engine.usercode.shipping import loading, source_check
from mapreduce.engine.usercode.shipping.loading import Program
from mapreduce.errors import JobError, SourceError
from tests.mapreduce.specs import job_spec

SOURCE = b"""\
from mapreduce import Mapper, Reducer

class MyMapper(Mapper):
    def map(self, key, value):
        raise RuntimeError("on line five")

class MyReducer(Reducer): ...

MyCombiner = MyReducer

if True:
    class Other(Mapper): ...
"""


def checked(source: bytes, filename: str = "job.py", **step: Any) -> StepSpec:
    [found] = source_check.check_source(source, Code(filename=filename), [StepSpec(**step)])
    return found


def loaded(source: bytes, run: str = "job", filename: str = "job.py", **step: Any) -> Program:
    spec = job_spec(code=Code(filename=filename), steps=(checked(source, filename, **step),))
    return loading.load(spec, source, run)


def test_mapper_reducer_and_combiner_have_default_class_names() -> None:
    step = checked(SOURCE)
    assert (step.mapper, step.reducer, step.combiner) == ("MyMapper", "MyReducer", "MyCombiner")
    assert checked(b"class MyMapper: ...\nMyReducer = 1").combiner is None


def test_a_job_without_reducers_needs_only_a_mapper() -> None:
    step = checked(b"class MyMapper: ...", reducers=0)
    assert (step.reducer, step.combiner) == (None, None)


def test_mapper_class_name_can_be_overridden() -> None:
    assert checked(SOURCE, mapper="Other").mapper == "Other"


def test_job_file_may_name_a_built_in_reducer_and_combiner() -> None:
    source = b'class MyMapper: ...\nMyReducer = "max"\nMyCombiner = "max"\n'
    [step] = loaded(source).steps
    assert list(step.reducer().reduce("a", iter([1, 2]))) == [("a", 2)]
    assert step.combiner(1, 2) == step.combiner(2, 1) == 2


DO_HASH = b"class MyMapper: ...\nclass MyReducer: ...\ndef do_hash(key): return -len(key)\n"
OTHER = b"def by_length(key, partitions): return 0\n"


def test_do_hash_function_partitions_keys_unless_the_job_overrides_it() -> None:
    [step] = loaded(DO_HASH, reducers=2).steps
    assert step.do_hash is not None and step.do_hash("to") == -2
    assert checked(DO_HASH + OTHER, partitioner="by_length").do_hash is None
    assert checked(DO_HASH, total_order=True).do_hash is None
    assert checked(DO_HASH, reducers=0).do_hash is None


def test_job_file_with_both_partitioner_and_do_hash_is_refused() -> None:
    with pytest.raises(SourceError, match="has MyPartitioner and do_hash, which both choose"):
        checked(DO_HASH + OTHER.replace(b"by_length", b"MyPartitioner"))


@pytest.mark.parametrize("options", [{"partitioner": max}, {"total_order": True}])
def test_do_hash_cannot_be_combined_with_partitioner_or_total_order(
    options: dict[str, Any],
) -> None:
    with pytest.raises(JobError, match="do_hash"):
        Step(mapper=Mapper, reducer=Reducer, do_hash=hash, **options)


def test_source_check_does_not_execute_the_file() -> None:
    checked(SOURCE + b"raise SystemExit('ran')\n")


@pytest.mark.parametrize(
    ("source", "message"),
    [
        (b"class MyMapper:\n    def map(self:\n", r"^job.py, line 2: "),
        (b"class MyMapper: ...\nreturn 1\n", r"^job.py, line 2: 'return' outside function"),
        (b"class MyMaper: ...\n", r"^job.py has no class MyMapper; .* it has MyMaper$"),
        (b"", r"^job.py has no class MyMapper; .* no classes or names"),
        (
            b"class MyMapper: ...\n",
            r"^job.py has no class MyReducer; .*only the mapper with --reducers 0",
        ),
        (b"a\0b", r"^job.py"),
        (b"x = '\xff'\n", r"^job.py"),
    ],
)
def test_invalid_source_gives_a_one_line_error(source: bytes, message: str) -> None:
    with pytest.raises(SourceError, match=message) as caught:
        checked(source)
    assert "\n" not in str(caught.value)


def test_mistyped_class_name_error_suggests_the_closest_name() -> None:
    with pytest.raises(SourceError, match=r"no class Othr \(did you mean Other\?\); at its top"):
        checked(SOURCE, mapper="Othr")


def test_traceback_shows_job_file_name_and_line() -> None:
    program = loaded(SOURCE, "trace", "books/job.py")
    assert program.mappers[0] is not None
    with pytest.raises(RuntimeError) as caught:
        program.mappers[0]().map(0, "")
    shown = "".join(traceback.format_exception(caught.value))
    assert 'File "books/job.py", line 5, in map' in shown
    assert 'raise RuntimeError("on line five")' in shown


def test_two_jobs_do_not_share_their_modules() -> None:
    source_check = [b"class MyMapper:\n    text = 'one'", b"class MyMapper:\n    text = 'two'"]
    programs = [loaded(s, f"job{number}", reducers=0) for number, s in enumerate(source_check)]
    assert [program.steps[0].mapper().text for program in programs] == ["one", "two"]


def test_loading_fails_if_the_job_file_deletes_its_mapper() -> None:
    with pytest.raises(SourceError, match="after it has run"):
        loaded(b"class MyMapper: ...\ndel MyMapper\n", reducers=0)


PARAMETRISED = b"""\
from mapreduce import Job, Mapper

def job(rounds: int, damping: float = 0.85, quick: bool = False, name="plain"):
    print(repr([rounds, damping, quick, name]))
    return Job("job", mapper=Mapper, params={"rounds": rounds, "set_by": "job"}, files=["not here"])
"""


@pytest.mark.parametrize(
    ("params", "expected"),
    [
        ({"rounds": "3"}, [3, 0.85, False, "plain"]),
        ({"rounds": "-3", "damping": "1", "quick": "yes", "name": "7"}, [-3, 1.0, True, "7"]),
        ({"rounds": "0", "quick": "no", "set_by": "job"}, [0, 0.85, False, "plain"]),
        ({"rounds": "0", "quick": "False"}, [0, 0.85, False, "plain"]),
    ],
)
def test_job_function_parameters_are_converted_to_their_annotated_types(
    params: dict[str, str], expected: list[Any], capsys: pytest.CaptureFixture[str]
) -> None:
    """Load the job as a task does: without its side files, and with parameters the job added."""
    spec = job_spec(code=Code(filename="job.py", job="job"), params=params)
    program = loading.load(spec, PARAMETRISED, "job")
    assert [step.mapper for step in program.steps] == [Mapper]
    assert capsys.readouterr().out == f"{expected}\n"


@pytest.mark.parametrize(
    ("params", "message"),
    [
        ({}, "missing a required argument: 'rounds'"),
        ({"rounds": "3", "set_by": "hand"}, "unexpected keyword argument 'set_by'"),
        ({"rounds": "3.5"}, r"job.py: the parameter rounds of job\(.*\) must be int, not '3.5'"),
        ({"rounds": "3", "damping": ""}, "damping of .* must be float, not ''"),
        ({"rounds": "3", "quick": "2"}, "quick of .* must be yes or no, not '2'"),
    ],
)
def test_invalid_job_function_parameters_are_refused(params: dict[str, str], message: str) -> None:
    code = Code(filename="job.py", job="job")
    module = loading.load_source(PARAMETRISED, "job.py", "parametrised")
    with pytest.raises(SourceError, match=message):
        loading.job_in(module, code, params)


def received(parameter, text):
    """Return the argument that `--set x=TEXT` passes to a job function with this parameter."""
    source = (
        "from pathlib import Path\n"
        "from typing import *\n"
        "from typing_extensions import TypeAliasType\n"
        "from mapreduce import Job, Mapper\n"
        f"def job({parameter}):\n"
        "    global argument\n"
        "    argument = x\n"
        "    return Job('job', mapper=Mapper)\n"
    )
    module = loading.load_source(source.encode(), "job.py", "parametrised")
    loading.job_in(module, Code(filename="job.py", job="job"), {"x": text})
    return module.argument


@pytest.mark.parametrize(
    ("parameter", "text", "expected"),
    [
        ("x: bool | None = None", "no", False),
        ("x: bool | None = None", "1", True),
        ("x: bool | None = True", "None", None),
        ("x: 'Optional[bool]'", "false", False),
        ("x: Annotated[bool, ['a remark']]", "no", False),
        ("x: TypeAliasType('Switch', bool | None)", "no", False),
        ("x: bool | Literal['auto']", "no", False),
        ("x: bool | Literal['auto']", "auto", "auto"),
        ("**x: bool", "no", {"x": False}),
        ("**x: bool", "other", {"x": "other"}),
        ("x: int | None", "0", 0),
        ("x: int | None", "", None),
        ("x: NewType('Count', int)", "3", 3),
        ("x: float | int", "3", 3),
        ("x: float | int", "0.5", 0.5),
        ("x: int | str", "007", "007"),
        ("x: str | None", "None", "None"),
        ("x: Path | None", "", ""),
    ],
)
def test_job_function_parameters_are_converted_through_unions_and_aliases(
    parameter, text, expected
):
    assert repr(received(parameter, text)) == repr(expected)


@pytest.mark.parametrize(
    ("parameter", "valid"),
    [("x: bool | None", "yes or no or None"), ("x: int | float", "int or float")],
)
def test_argument_that_fits_no_member_of_a_union_is_refused(parameter, valid):
    with pytest.raises(SourceError, match=f"x of .* must be {valid}, not 'maybe'"):
        received(parameter, "maybe")


@pytest.mark.parametrize(
    ("parameter", "params"),
    [
        ("x=False", {}),
        ("x=3", {}),
        ("x=('a', 'b')", {}),
        ("x: int = None", {}),
        ("x=3", {"x": "3"}),
        ("x=None", {"x": "None"}),
    ],
)
def test_job_function_receives_the_same_argument_in_the_command_and_in_tasks(
    parameter: str, params: dict[str, str], tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    source = tmp_path / "job.py"
    source.write_text(
        "from mapreduce import Job\n"
        f"def job({parameter}): print(repr(x)); return Job('j', params=dict(x=x))"
    )
    loading.load(*describe("j", source, ("in",), "out", params=params), "job")
    in_command, in_task = capsys.readouterr().out.splitlines()
    assert in_task == in_command


def test_job_stored_by_an_earlier_release_passes_all_its_params() -> None:
    source = b"from mapreduce import Job\ndef job(x=3): return Job('j', mapper=lambda line: x)"
    spec = job_spec(code=Code(job="job"), params={"x": "3"})
    assert loading.load(spec, source, "job").steps[0].mapper("line") == "3"


def test_secret_from_the_command_line_is_not_stored_in_a_mapper_name(tmp_path: Path) -> None:
    (tmp_path / "job.py").write_text(
        "import os\nfrom mapreduce import Executable, Job\n"
        "job = Job('j', mapper=Executable(['grep', os.environ['WORD']]))"
    )
    spec, _ = describe("j", tmp_path / "job.py", ("in",), "out", env=("WORD=sesame",))
    assert spec.steps[0].mapper == "grep ***"
