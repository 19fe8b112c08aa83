"""The comparison of counts with the last release. `make counts` runs its workloads."""

import json
import subprocess
import sys

import pytest

from benchmarks.counts import compare
from benchmarks.counts.accepted import ACCEPTED, Accepted
from tests.integration import releases
from tests.support.paths import ROOT

READS = "tiny job: client's reads"
IMPORTS = "tiny job: task's imports"

FORKING_PROGRAM = """
import importlib, json, os
import sitecustomize as probes

def work(turns, modules):
    for _ in range(turns):
        pass
    for name in modules:
        __import__(name)

def cost(turns, *modules):
    before = probes.totals()
    if not os.fork():
        work(turns, modules)
        os.kill(os.getpid(), 9)
    os.wait()
    return probes.totals() - before

costs = [cost(100), cost(200), cost(300), cost(0, "colorsys")]
for name in (*probes.METHODS, *probes.DELAYS):
    importlib.import_module(name)  # raises if the probe's target is missing
print(json.dumps(costs))
"""


@pytest.mark.parametrize(
    ("name", "before", "now", "message"),
    [
        (READS, 1000, 500, ""),
        (READS, 1000, 1029, ""),
        (READS, 1000, 1030, "grew from 1,000.0 to 1,030.0"),
        (READS, 5, 6, "grew from 5.0 to 6.0"),
        (READS, 5, 0, "nothing was counted"),
        (READS, 0, 0, "nothing was counted"),
        (IMPORTS, 1, 0, ""),
        (IMPORTS, 0, 0, ""),
        (IMPORTS, 0, 1, "grew from 0.0 to 1.0"),
    ],
)
def test_count_fails_if_it_grows_by_three_percent_or_is_not_measured(name, before, now, message):
    problems = compare.problems({name: before}, {name: now}, {})
    assert [message in problem for problem in problems] == ([True] if message else [])


def test_accepted_count_may_grow_only_to_its_ratio():
    accepted = {READS: Accepted(1.5, "The client checks the output.")}
    baseline = {READS: 4, IMPORTS: 4}
    assert compare.problems(baseline, {READS: 6, IMPORTS: 4}, accepted) == []
    [too_high] = compare.problems(baseline, {READS: 7, IMPORTS: 4}, accepted)
    assert too_high == f"{READS}: over the accepted ratio of 1.5"
    [other_count] = compare.problems(baseline, {READS: 6, IMPORTS: 6}, accepted)
    assert other_count.startswith(f"{IMPORTS}: grew")
    [unknown] = compare.problems(baseline, {IMPORTS: 4}, accepted)
    assert unknown == f"{READS}: accepted.py names an unknown count"


def test_accepted_counts_refer_to_the_last_release_and_have_reasons():
    assert ACCEPTED.keys() <= {releases.VERSIONS[releases.LATEST]}
    assert all(entry.reason for entries in ACCEPTED.values() for entry in entries.values())


@pytest.mark.slow
def test_probes_fit_the_code_and_count_exactly_in_a_killed_fork(tmp_path):
    environment = compare.counting_environment(ROOT, tmp_path)
    command = [sys.executable, "-P", "-c", FORKING_PROGRAM]
    costs = json.loads(subprocess.check_output(command, env=environment))
    short, medium, long, _ = (cost["task's bytecodes"] for cost in costs)
    assert long - medium == medium - short
    assert (medium - short) / 100 in range(3, 6)  # the bytecodes of one turn, by Python version
    assert [cost["task's forks"] for cost in costs] == [1] * 4
    assert [cost.get("task's imports", 0) for cost in costs] == [0, 0, 0, 1]
