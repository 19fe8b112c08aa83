"""Tests that the cluster benchmarks run to completion on a small cluster with little data."""

import re
import sys

import pytest

from benchmarks.baselines import warm
from benchmarks.cluster_jobs import cores, large_plan, many_jobs, real_sorts, tasks, tiny
from benchmarks.faults import deaths, straggler
from benchmarks.store import many_keys, request_cost, serving, store
from benchmarks.support.cluster import cluster
from benchmarks.support.contest import Contestant
from tests.dynamo.disk.engines import ENGINES, engine_named

pytestmark = pytest.mark.slow

PRINT_TIMES = (
    "import sys; print('ready'); print([0.2, 0.1] if sys.argv[1] == 'tasks' else [0.002] * 3)"
)
INSTALLED = Contestant("installed", (sys.executable, "-c", PRINT_TIMES))
ABSENT = Contestant("absent", ("nothing",), ("no_such_program",))


@pytest.fixture(scope="module")
def running():
    with cluster(masters=1, workers=1, slots=2) as running:
        yield running


@pytest.mark.long
def test_tiny_benchmark_times_each_step_of_a_job(running, monkeypatch):
    monkeypatch.setattr(warm, "WARM", 0)
    [steps] = tiny.run(running.config.path, 1)
    assert len(steps) == len(tiny.STEPS)
    assert len(tiny.actions(running.config.path, 1)) == 1
    assert all(seconds > 0 for seconds in steps)


@pytest.mark.long
def test_large_sort_benchmarks_run_on_small_inputs(running, monkeypatch, tmp_path, capsys):
    monkeypatch.setattr(large_plan, "PAUSE_S", 0.3)
    large_plan.report(running, 40 << 20)
    real_sorts.report_ratio(running, real_sorts.unsorted(50_000, tmp_path), rounds=1)
    printed = capsys.readouterr().out
    assert "3 x 8 tasks" in printed
    assert "cluster / local: " in printed


@pytest.mark.long
def test_cores_benchmark_measures_shuffles_with_one_and_default_node_count(capsys):
    cores.main(["--shuffle-mb", "2", "--slots", "16"])
    rows = re.findall(r"\| ([12]) \| (\w+) of .* \| \d+ \| ([\d.]+) \|", capsys.readouterr().out)
    assert rows[:2] == [("1", "sort", "1.00"), ("1", "join", "1.00")]
    assert [job for _, job, _ in rows[2:]] == ["sort", "join"]


def test_deaths_benchmark_reports_the_ratio_of_median_times(capsys):
    deaths.report({"undisturbed": [4.0, 3.0, 8.0], "a worker dies": [5.0, 7.0, 9.0]})
    rows = capsys.readouterr().out.splitlines()[2:]
    assert rows == ["| undisturbed | 4.0 | 1.00 |", "| a worker dies | 7.0 | 1.75 |"]


@pytest.mark.long
def test_straggler_benchmark_reports_the_cost_of_a_slow_worker(running, monkeypatch, capsys):
    monkeypatch.setattr(straggler, "ROUNDS", 1)
    took = straggler.rounds(running, maps=2, reduces=2, task_s=0.01)
    assert took.keys() == straggler.CASES.keys()
    seconds = dict(zip(straggler.CASES, (10.0, 20.0, 30.0)))
    straggler.report({name: [straggler.Timing(seconds[name], 2)] for name in took})
    lines = capsys.readouterr().out.splitlines()
    assert lines[3] == "| one is ten times slower | 20.0 | 10.0 | 2.00 | 2 |"
    assert lines[-1] == "without backups it takes 50% longer (the paper: 44%)"


def test_tasks_benchmark_lists_installed_and_missing_frameworks(monkeypatch, capsys):
    monkeypatch.setattr(tasks, "OTHERS", (INSTALLED, ABSENT))
    tasks.compare(seconds=1.0, tasks=100)
    lines = capsys.readouterr().out.splitlines()
    assert lines[2:5] == [
        "| ours, on the cluster | 100 | 100 | 1.00 |",
        "| installed | 100 | 1,000 | 10.00 |",
        "| absent | not installed: no_such_program | | |",
    ]
    assert warm.tail(warm.reported_seconds(INSTALLED, "tiny", 3)) == (2.0, 2.0)


@pytest.mark.long
def test_serving_benchmark_reports_latency_during_bulk_work(capsys):
    small = ["--scale", "0.002", "--missed", "300", "--seconds", "0.5", "--rounds", "1"]
    serving.main([*small, "--only", "spin", "loaders", "return"])
    latencies, by_kind, yielding, _ = map(figures_in, capsys.readouterr().out.split("\n\n"))
    assert [[figure > 0 for figure in row] for row in latencies] == [[True] * 6] * 3
    assert [[figure > 0 for figure in row] for row in by_kind] == [[True] * 4] * 3
    assert [[figure > 0 for figure in row[:4]] for row in yielding] == [[True] * 4] * 2


@pytest.mark.long
def test_the_cpu_time_of_gets_and_puts_is_reported(monkeypatch, capsys):
    monkeypatch.setattr(store, "SECONDS", 0.5)
    request_cost.main(rounds=1)
    rows = figures_in(capsys.readouterr().out)
    assert [row[0] for row in rows] == [1, 1, 100, 100]
    assert all(nodes_ms > 0 for _, nodes_ms, _ in rows)


def figures_in(table):
    rows = table.replace(",", "").splitlines()[2:]
    return [[float(cell) for cell in row.split("|")[2:-1]] for row in rows]


@pytest.mark.long
@pytest.mark.parametrize("engine", ENGINES)
def test_many_keys_benchmark_reports_latency_for_every_phase(engine, capsys):
    engine_named(engine)
    many_keys.main(f"--keys 2000 --join 2000 --seconds 1 --rounds 1 --engine {engine}".split())
    printed = capsys.readouterr().out
    assert all(f"{phase}: 99%" in printed for phase in (*many_keys.PHASES, "join"))


@pytest.mark.long
def test_many_jobs_benchmark_reports_the_time_to_list_jobs(capsys):
    many_jobs.compare(10, 300, rounds=1)
    assert "jobs --limit 5" in capsys.readouterr().out
