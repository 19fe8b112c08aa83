"""Labels of jobs: given by commands and programs, shown and selected by `mapreduce jobs`."""

import json

import numpy
import pytest

from examples import wordcount
from mapreduce import Cluster, Dataset, Job
from mapreduce.errors import JobError
from tests.cli.conftest import done, failed

pytestmark = pytest.mark.slow


def test_jobs_are_selected_by_all_given_labels(mapreduce, config):
    def names(*labels):
        options = [word for label in labels for word in ("--label", label)]
        return [
            one["name"] for one in json.loads(done(mapreduce("jobs", "--json", *options)).stdout)
        ]

    job = wordcount.__file__, "--input", "/texts", "--output", "/out/labelled"
    done(mapreduce("new_job", "labelled", *job, "--label", "team=search", "--label", "sum=a=b"))
    assert names("team=search", "sum=a=b") == ["labelled"]
    done(mapreduce("run_job", "labelled", "--wait", "--update"))
    with Cluster(config.path) as cluster:
        Dataset.read("/texts").count(cluster=cluster, labels={"team": "maps"})
        [found] = cluster.jobs(state="succeeded", labels={"team": "search", "sum": None})
        assert found.name == "labelled"
    [action] = names("team=maps")
    try:
        assert names("team") == [action, "labelled"]
        assert names("team=maps", "sum") == names("team=") == []
        table = done(mapreduce("jobs", "--label", "team")).stdout
        assert "team=search, sum=a=b" in table
        assert action in table
        assert "  labels   team=search, sum=a=b\n" in done(mapreduce("status", "labelled")).stdout
    finally:
        done(mapreduce("rm", "labelled", action, "--output", "--yes"))


@pytest.mark.long
def test_changing_labels_does_not_prevent_task_reuse(tmp_path):
    (tmp_path / "in").write_text("to be\n")
    for day in numpy.array(["monday", "tuesday"]):
        job = Job("wc", mapper=wordcount.MyMapper, reducers=0, reuse=True, labels={"day": day})
        result = job.run(tmp_path / "in", processes=1)
    assert result.summary["steps"][0]["map"]["reused"] == 1


@pytest.mark.parametrize(
    ("labels", "says"),
    [
        (["team=search"], "must be a dict"),
        ({"": "x"}, "not a valid key"),
        ({"a b": "x"}, "not a valid key"),
        ({1: "x"}, "not a valid key"),
        ({"k" * 101: "x"}, "not a valid key"),
        ({"day": 3}, "the label day must be a string"),
        ({"day": "a\nb"}, "printable"),
        ({"day": "x" * 101}, "at most 100"),
        ({f"k{number}": "" for number in range(21)}, "at most 20 labels, not 21"),
    ],
)
def test_job_with_invalid_labels_raises_an_error_with_the_reason(labels, says):
    with pytest.raises(JobError, match=says):
        Job("wc", labels=labels)


@pytest.mark.max_cases(slow=2)
@pytest.mark.parametrize(
    ("label", "says"), [("team", "KEY=VALUE"), ("=x", "'=x' is not"), ("a b=c", "not a valid key")]
)
def test_new_job_refuses_an_invalid_label_with_the_reason(mapreduce, label, says):
    job = wordcount.__file__, "--input", "/texts", "--output", "/out/x", "--label", label
    failed(mapreduce("new_job", "x", *job), 2, says)


@pytest.mark.parametrize("label", ["=x", "", "team:search", "team!=ads"])
def test_jobs_command_refuses_an_invalid_label_filter(mapreduce, label):
    failed(mapreduce("jobs", "--label", label), 2, "label")


@pytest.mark.parametrize(
    ("wanted", "says"),
    [
        ({"state": "FAILED"}, "'FAILED' is not a state of jobs: use one of new, running, "),
        ({"labels": ["team"]}, "must be a dict"),
        ({"labels": {"day": 3}}, "must be a string"),
    ],
)
def test_cluster_jobs_refuses_an_invalid_state_or_label_filter(config, wanted, says):
    with Cluster(config.path) as cluster, pytest.raises(JobError, match=says):
        cluster.jobs(**wanted)
