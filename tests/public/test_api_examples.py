"""Runs the docstring examples that need a cluster or task processes.

They share one cluster and run in its folder, so "cluster.ini" names that cluster. A method's
example can use the variables that the example of its class has defined. Clients that an example
leaves open are closed afterwards. tests/docs/test_doctests.py runs all other examples.
"""

import contextlib
import doctest
import importlib
import linecache

import pytest

from dynamo import Client
from mapreduce import Cluster, Dataset, Job
from tests.public.documented import API_MODULES

pytestmark = pytest.mark.slow


@pytest.mark.max_cases(slow=3)
@pytest.mark.parametrize("name", API_MODULES)
def test_api_docstring_examples_pass(name, common_cluster, monkeypatch):
    monkeypatch.chdir(common_cluster.path.parent)
    linecache.clearcache()  # before each docstring, doctest's debugger checks all cached files
    runner = doctest.DocTestRunner(verbose=False)
    imported = {cls.__name__: cls for cls in (Client, Cluster, Dataset, Job)}
    docstrings = doctest.DocTestFinder().find(importlib.import_module(name), extraglobs=imported)
    variables = {}
    with contextlib.ExitStack() as cleanup:
        for docstring in docstrings:  # sorted by name, so a class precedes its methods
            docstring.globs |= variables.get(docstring.name.rpartition(".")[0], {})
            variables[docstring.name] = docstring.globs
            if docstring.examples:
                runner.run(docstring, clear_globs=False)
            cleanup.callback(docstring.globs.clear)
            for value in docstring.globs.values():
                if isinstance(value, Client | Cluster):
                    cleanup.callback(value.close)
    with Cluster("cluster.ini") as cluster:
        for handle in cluster.jobs(state="running"):
            handle.kill()
    assert runner.tries > 0
    assert runner.failures == 0
