"""The public names match recorded.txt and docs/reference/stability.md."""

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


def test_no_recorded_public_name_is_removed_or_changed_incompatibly(present):
    broken = names.breaks(names.recorded(), present)
    assert not broken, "\n".join(
        [
            "programs would break. If users gain, give the upgrade step in the changelog, and "
            "delete these names from recorded.txt.",
            *broken,
        ]
    )


def test_every_public_name_is_recorded(present):
    added = names.additions(names.recorded(), present)
    assert not added, "\n".join(
        [
            "a public name is a promise. To make it, run `python -m tests.public.names` and commit "
            "the record. Otherwise begin the name with _.",
            *map("".join, added.items()),
        ]
    )


def test_stability_page_lists_the_public_modules():
    assert sorted(re.findall(r"(?m)^\| `([\w.]+)` \|", PAGE.read_text())) == sorted(names.MODULES)


# Detection of API changes ------------------------------------------------------------------------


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
def test_signature_change_is_compatible_if_all_old_calls_mean_the_same(old, new, is_compatible):
    assert names.is_compatible(old, new) == is_compatible


def test_removed_and_added_public_names_are_detected():
    record = {"gone": "", "grown": "(a)", "shrunk": "(a, b)", "same": "()"}
    now = [Name("grown", "(a, b=...)"), Name("shrunk", "(a)"), Name("same", "()"), Name("new")]
    assert names.breaks(record, now) == ["gone is gone", "shrunk(a, b) has become shrunk(a)"]
    assert names.additions(record, now) == {"grown": "(a, b=...)", "shrunk": "(a)", "new": ""}


def test_recording_refuses_breaking_api_changes_and_accepts_additions(tmp_path, monkeypatch):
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
    assert {"mapreduce.Job._pickled", "mapreduce.hadoop.Configuration.pop"}.isdisjoint(record)


# The signature of Job ----------------------------------------------------------------------------

STEP_ARGUMENTS = {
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
    assert of_step == {*STEP_ARGUMENTS, "inputs"}
    assert of_step < inspect.signature(Job).parameters.keys()


@pytest.mark.parametrize("name", STEP_ARGUMENTS)
def test_job_forwards_step_argument_and_rejects_it_together_with_steps(name):
    given = {"reducer": Reducer, name: STEP_ARGUMENTS[name]}
    assert Job("job", **given).steps == (Step(**given),)
    with pytest.raises(JobError, match=f"{name} can't be combined with `steps`"):
        Job("job", steps=[Step(mapper=Mapper)], **{name: STEP_ARGUMENTS[name]})


def test_job_with_steps_rejects_a_step_argument_even_at_its_default():
    with pytest.raises(JobError, match="reducers can't be combined with `steps`"):
        Job("job", steps=[Step(reducer=Reducer, reducers=4)], reducers=1)


def test_a_misspelled_argument_of_job_is_a_job_error():
    with pytest.raises(JobError, match=r"a job has no argument maper; .* of a step are .*'mapper'"):
        Job("job", maper=Mapper)


@pytest.mark.parametrize("name", ["reducers", "mapper", "unknown"])
def test_dataset_action_rejects_step_arguments(name):
    with pytest.raises(JobError, match=f"an action has no option {name}"):
        Dataset.range(1).collect(**{name: 1})
