"""`Dataset` methods declare exactly the options that they accept, and editors complete them."""

import inspect
import re
import sqlite3
from contextlib import closing

import pytest

from mapreduce import Dataset
from mapreduce.dataset import computable, dataset, options
from mapreduce.dataset.running import actions
from mapreduce.errors import JobError
from tests.support.paths import ROOT

METHODS = dict(inspect.getmembers(Dataset, inspect.isfunction))
ACTIONS = [
    name
    for name, method in METHODS.items()
    if not name.startswith("_") and "options" in inspect.signature(method).parameters
]
REQUIRED_ARGUMENTS = {"take": [1], "reduce": [max], "write": ["out"]}
RESOURCES = {"cpus": 2, "memory": 1 << 30, "gpus": 1}


def collected_names(method):
    """Return the keys of the TypedDict that annotates a method's `**` parameter."""
    *_, last = inspect.signature(method).parameters.values()
    class_name = re.fullmatch(r"Unpack\[(\w+)\]", last.annotation)[1]
    return getattr(options, class_name).__optional_keys__


@pytest.mark.parametrize("name", ACTIONS)
def test_an_action_declares_the_options_that_it_accepts(name):
    accepted = {*actions._OF_JOB, "times"} - set(actions._OF_WRITE)
    if name != "to_job":
        accepted.update(actions._OF_RUN)
    if name in ("write", "to_job"):
        accepted.update(actions._OF_WRITE)
    explicit = inspect.signature(METHODS[name]).parameters.keys()
    assert collected_names(METHODS[name]) == accepted - explicit


@pytest.mark.parametrize("name", sorted(set(ACTIONS) - {"to_job"}))
def test_an_action_passes_on_its_explicit_options(name, monkeypatch):
    passed = {"runner": "local", "cluster": "other.ini", "processes": 3, "reuse": True}

    def check_and_stop(node, received):
        assert passed.items() <= received.items()
        raise JobError("checked")

    monkeypatch.setattr(actions, "run_options", check_and_stop)
    with closing(sqlite3.connect(":memory:")) as connection:
        connection.execute("create table numbers (value)")
        required = REQUIRED_ARGUMENTS | {"write_database": [connection, "numbers"]}
        with pytest.raises(JobError, match="checked"):
            METHODS[name](Dataset.range(1), *required.get(name, []), **passed)


@pytest.mark.parametrize("name", ["map", "flat_map", "filter", "map_values", "map_batches"])
def test_an_operation_reserves_the_resources_that_it_declares(name):
    async def echo(item):
        return item

    needs = RESOURCES | dict.fromkeys(collected_names(METHODS[name]), 3)
    [step] = METHODS[name](Dataset.range(1), echo, **needs).to_job().steps
    assert {need: getattr(step, need) for need in RESOURCES} == RESOURCES

    [step] = METHODS[name](Dataset.range(1), list, **dict.fromkeys(RESOURCES)).to_job().steps
    assert (step.cpus, step.memory, step.gpus) == (0, 0, 0)
    with pytest.raises(JobError, match="only with an async function"):
        METHODS[name](Dataset.range(1), list, concurrency=None)


def test_map_groups_reserves_the_resources_that_it_declares():
    step = Dataset.range(1).map_groups(max, by="shop", **RESOURCES).to_job().steps[-1]
    assert {need: getattr(step, need) for need in collected_names(Dataset.map_groups)} == RESOURCES


def test_annotations_import_no_optional_library():
    for module in computable, dataset:
        imported = dict(inspect.getmembers(module, inspect.ismodule))
        assert not {"pandas", "pyarrow"} & imported.keys()


@pytest.mark.long
def test_jedi_completes_the_common_options(tmp_path, monkeypatch):
    jedi = pytest.importorskip("jedi")
    monkeypatch.setattr(jedi.settings, "cache_directory", str(tmp_path))

    def completions(call):
        script = jedi.Script(
            f"from mapreduce import Dataset\nDataset.range(3).{call}",
            project=jedi.Project(ROOT),
            # Jedi's default environment would leave a process running.
            environment=jedi.InterpreterEnvironment(),
        )
        return {completion.name for completion in script.complete()}

    assert {"reuse=", "cluster=", "processes="} <= completions("collect(")
    assert {"memory=", "cpus=", "gpus="} <= completions("map(")
    assert {"overwrite=", "reuse="} <= completions("map(str).write('out', ")
