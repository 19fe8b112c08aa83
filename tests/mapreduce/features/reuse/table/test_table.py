"""The promises of docs/reference/reuse-rules.md, for each place of the code and each runner.

A cell's name is `KIND-PLACE-RUNNER`. CI runs a seeded sample, and `make test-long` all cells.
"""

import fnmatch
import itertools
import random
import sys

import pytest

from tests.mapreduce.features.reuse.table.kinds import HARMLESS, KINDS
from tests.mapreduce.features.reuse.table.machine import started
from tests.mapreduce.features.reuse.table.places import PLACES, RUNNERS
from tests.mapreduce.features.reuse.table.project import Project
from tests.support.spark import needs_spark

SEED = 13234

LIMITS = (
    # reuse-rules.md: "Nothing is recorded inside an executable".
    "mentioned folder-*executable-*",
    "mentioned path in an f-string-Python executable-cluster",
    "library of a pickled model-*executable-*",
    "optional library of a library-*executable-*",
    "file that *-*executable-*",
    "folder that a task lists-*executable-*",
    # streaming-protocol.md: the modules beside a script are not sent without --file.
    "*module*-Python executable-cluster",
    "package data*-Python executable-cluster",
    # job-rules.md: a package that is sent by value lacks its data files.
    "package data*-script-cluster",
    "package data*-notebook-cluster",
    "package data*-module-cluster",
    # job-rules.md: a pickled function receives only the variables that it names.
    "function with a computed name-script-[lcs]*",
    "function with a computed name-notebook-[lcs]*",
    "function with a computed name-module-[cs]*",
)
"""Patterns for the cells that can't work, according to the manual."""

ON_SPARK = {
    "mapper-job file-spark",
    "file that a task opens-script-spark",
    "library of a pickled model-package-spark",
    "subclass-notebook-spark",
    "mentioned file-module-spark",
    "variable-shell executable-spark",
}
"""The only cells that run on Spark, which takes ten seconds to start for each run."""


def cells(kinds):
    """Yield the name, kind, place and runner of each cell of the table."""
    for (label, kind), place, runner in itertools.product(kinds.items(), PLACES, RUNNERS):
        name = f"{label}-{place}-{runner}"
        applies = place in kind.places and runner in kind.runners
        is_limit = any(fnmatch.fnmatchcase(name, pattern) for pattern in LIMITS)
        if applies and not is_limit and (runner != "spark" or name in ON_SPARK):
            yield name, kind, place, runner


def table(cells, *, in_ci):
    """Parametrize a test with the cells, and mark all but a sample of them `long`."""
    cells = list(cells)
    names = [name for name, *_, runner in cells if runner != "spark"]
    sample = random.Random(SEED).sample(names, in_ci)
    parameters = []
    for name, kind, place, runner in cells:
        marks = [pytest.mark.slow if name in sample else pytest.mark.long]
        marks += [needs_spark] if runner == "spark" else []
        parameters.append(pytest.param(kind, place, runner, id=name, marks=marks))
    return pytest.mark.parametrize(("kind", "place", "runner"), parameters)


def for_job_files(*labels):
    """Return the cells of these kinds for a job file, with the local runner and on a cluster."""
    chosen = cells({label: KINDS[label] for label in labels})
    return (cell for cell in chosen if cell[2] == "job file" and cell[3] in ("local", "cluster"))


@pytest.fixture(scope="module")
def machine(tmp_path_factory, pytestconfig):
    forking = sys.platform == "linux" and not pytestconfig.getoption("spawn")
    with started(tmp_path_factory.mktemp("machine"), forking=forking) as machine:
        yield machine


@pytest.fixture
def project(tmp_path, kind, place, runner, machine):
    machine.clean()
    project = Project(tmp_path, kind, PLACES[place], runner, machine)
    yield project
    project.stop_kernel()


@pytest.mark.max_cases(slow=3)
@table(cells(KINDS), in_ci=6)
def test_run_with_reuse_equals_a_fresh_run_after_a_change(project, kind, place):
    first = project.run("reuse")
    unchanged = project.run("reuse")
    assert unchanged.values == first.values
    assert (unchanged.tokens == first.tokens) == kind.is_reusable, f"unchanged: {unchanged.notes}"
    project.change()
    if place == "notebook":
        # This kernel may still use an old module or variable, which must not affect the next one.
        assert project.run("reuse").values == project.run().values, "stale in the same kernel"
    project.stop_kernel()
    changed = project.run("reuse")
    fresh = project.run()
    assert fresh.values != first.values, "the change must affect the output"
    assert changed.values == fresh.values, "stale"
    if place != "notebook":
        assert kind.cause in changed.notes, f"cause: {changed.notes}"


@pytest.mark.max_cases(slow=1)
@table(cells(HARMLESS), in_ci=2)
def test_map_task_is_reused_after_a_harmless_change(project):
    first = project.run("reuse")
    project.change()
    changed = project.run("reuse")
    assert changed.tokens >= first.tokens, changed.notes
    assert changed.values == project.run().values


@table(
    for_job_files(
        "mapper",
        "imported module",
        "side file",
        "library",
        "library of a pickled model",
        "class that a task unpickles",
    ),
    in_ci=1,
)
def test_reuse_despite_changes_keeps_results_of_older_code_for_one_run(project):
    first = project.run("reuse")
    project.change()
    kept = project.run("reuse_despite_changes")
    assert kept.tokens == first.tokens, kept.notes
    assert project.run("reuse").values == ["new"]


@pytest.mark.long
@table(for_job_files("input file", "parameter", "variable", "file that a task opens"), in_ci=1)
def test_reuse_despite_changes_notices_changed_data(project):
    project.run("reuse")
    project.change()
    assert project.run("reuse_despite_changes").values == ["new"]
