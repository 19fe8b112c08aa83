"""The public names are those of the record, and of docs/reference/stability.md."""

import inspect
import re

import pytest

from mapreduce import Dataset, Job, Mapper, Reducer, Step
from mapreduce.errors import JobError
from tests.public import names
from tests.public.names import Name
from tests.support.paths import ROOT

PAGE = ROOT / "docs/reference/stability.md"


@pytest.fixture(scope="module")
def present():
    return names.present()


def test_nothing_that_was_promised_is_gone_or_incompatible(present):
    broken = names.breaks(names.recorded(), present)
    assert not broken, "\n".join(
        ["programs would break: keep the old form working beside the new one.", *broken]
    )


def test_all_that_is_public_is_recorded(present):
    added = names.additions(names.recorded(), present)
    assert not added, "\n".join(
        [
            "a public name is a promise. To make it, run `python -m tests.public.names` and commit "
            "the record. Otherwise begin the name with _, or its docstring with 'Internal:'.",
            *map("".join, added.items()),
        ]
    )


def test_the_page_names_the_public_modules():
    assert sorted(re.findall(r"(?m)^\| `([\w.]+)` \|", PAGE.read_text())) == sorted(names.MODULES)


# The comparison ----------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("old", "new", "is_compatible"),
    [
        ("(a)", "(a, b=...)", True),
        ("(a)", "(a=...)", True),
        ("(a, /)", "(a)", True),
        ("(*, a)", "(a)", True),
        ("(*, a=..., b=...)", "(*, c=..., b=..., a=...)", True),
        ("(*inputs, **options)", "(*paths, a=..., **others)", True),
        ("(a)", "(b)", False),
        ("(a)", "(a, b)", False),
        ("(a)", "(a, *, b)", False),
        ("(a)", "(a, /)", False),
        ("(a)", "(*, a)", False),
        ("(a=...)", "(a)", False),
        ("(a, b)", "(b, a)", False),
        ("(a, b=...)", "(a, c=..., b=...)", False),
        ("(*inputs)", "(a=..., *inputs)", False),
        ("(*, a=...)", "(**options)", False),
        ("(**options)", "(*, a=...)", False),
        ("()", "", False),
        ("", "()", False),
    ],
)
def test_a_change_is_compatible_if_all_old_calls_mean_the_same(old, new, is_compatible):
    assert names.is_compatible(old, new) == is_compatible


def test_removals_and_additions_are_noticed():
    record = {"gone": "", "grown": "(a)", "shrunk": "(a, b)", "same": "()", "old": "()"}
    now = [Name("grown", "(a, b=...)"), Name("shrunk", "(a)"), Name("same", "()"), Name("new")]
    now += [Name("old", "()", is_internal=True), Name("plumbing", is_internal=True)]
    assert names.breaks(record, now) == ["gone is gone", "shrunk(a, b) has become shrunk(a)"]
    assert names.additions(record, now) == {"grown": "(a, b=...)", "shrunk": "(a)", "new": ""}


def test_a_break_is_not_recorded(tmp_path, monkeypatch):
    monkeypatch.setattr(names, "RECORD", tmp_path / "recorded.txt")
    names.RECORD.write_text("mapreduce.Gone\n")
    with pytest.raises(SystemExit, match="Gone is gone"):
        names.main()
    assert names.RECORD.read_text() == "mapreduce.Gone\n"
    names.RECORD.write_text("mapreduce.Cluster.drain(worker)\n")
    names.main()
    record = names.recorded()
    assert record["mapreduce.Cluster.drain"] == "(worker, undo=...)"
    assert {"mapreduce.Cluster.store", "$ mapreduce up --ssh", "[cluster] replicas"} < set(record)
    assert {"mapreduce.Job.pickled", "mapreduce.hadoop.Configuration.pop"}.isdisjoint(record)


# The signature of Job ----------------------------------------------------------------------------

OF_A_STEP = {
    "mapper": Mapper,
    "reducer": "sum",
    "combiner": max,
    "partitioner": divmod,
    "reducers": 0,
    "do_hash": len,
    "sort_key": abs,
    "group_key": str,
    "sort_values": True,
    "descending": True,
    "total_order": True,
    "concurrency": 3,
    "broadcast": [],
    "max_splits": 2,
    "stable_splits": True,
    "cpus": 2,
    "memory": "1GiB",
    "gpus": 1,
}


def test_job_has_a_parameter_for_each_field_of_a_step():
    of_step = inspect.signature(Step).parameters.keys()
    assert of_step == {*OF_A_STEP, "inputs"}
    assert of_step < inspect.signature(Job).parameters.keys()


@pytest.mark.parametrize("name", OF_A_STEP)
def test_job_gives_each_to_its_step_and_refuses_it_beside_steps(name):
    given = {"reducer": Reducer, name: OF_A_STEP[name]}
    assert Job("job", **given).steps == (Step(**given),)
    with pytest.raises(JobError, match=f"give {name} to one of the steps"):
        Job("job", steps=[Step(mapper=Mapper)], **{name: OF_A_STEP[name]})


def test_job_refuses_even_the_default_of_a_step_beside_steps():
    with pytest.raises(JobError, match="give reducers to one of the steps"):
        Job("job", steps=[Step(reducer=Reducer, reducers=4)], reducers=1)


def test_a_misspelled_argument_of_job_is_a_job_error():
    with pytest.raises(JobError, match=r"a job has no maper; its step has .*'mapper'"):
        Job("job", maper=Mapper)


@pytest.mark.parametrize("name", ["reducers", "mapper", "unknown"])
def test_an_action_refuses_the_arguments_of_a_step(name):
    with pytest.raises(JobError, match=f"an action has no option {name}"):
        Dataset.range(1).collect(**{name: 1})
