"""The benchmarks of jobs on a cluster run whole, on a small cluster and little data."""

import sys

import pytest

from benchmarks import releases
from benchmarks.baselines import warm
from benchmarks.cluster_jobs import (
    dashboard,
    jobs,
    large_plan,
    many_jobs,
    pieces,
    real_sorts,
    scans,
    tasks,
    tiny,
)
from benchmarks.data import filled, tables, zipf
from benchmarks.faults import deaths, lost_pieces, straggler
from benchmarks.store import many_keys, request_cost, serving, store
from benchmarks.support import cache
from benchmarks.support.cluster import cluster
from benchmarks.support.contest import Contestant, any_order, in_order
from mapreduce import Cluster
from tests.dynamo.disk.engines import ENGINES, engine_named

pytestmark = pytest.mark.slow

TELLS = "import sys; print('ready'); print([0.2, 0.1] if sys.argv[1] == 'tasks' else [0.002] * 3)"
INSTALLED = Contestant("installed", (sys.executable, "-c", TELLS))
ABSENT = Contestant("absent", ("nothing",), ("no_such_program",))


@pytest.fixture(scope="module")
def running():
    with cluster(masters=1, workers=1, slots=2) as running:
        yield running


def test_both_inputs_of_keys_are_measured(running):
    running.client.multi_put(dict.fromkeys(map(filled.key_of, range(50)), filled.VALUE))
    assert scans.row(running, "scan:", 50).endswith("| 100% |")
    assert scans.row(running, "keys:", 50).startswith("| `keys:` | 50 | 3 |")


def test_maps_whose_pieces_are_lost_run_again_together(running, monkeypatch):
    monkeypatch.setattr(lost_pieces, "MAPS", 20)
    lost_pieces.run(running, loses=True)
    with Cluster(running.config.path) as ours:
        [status] = [one.status() for one in ours.jobs("sizes*")]
    assert status.map.lost_attempts == 20
    assert status.reduce.lost_attempts <= 2 * lost_pieces.REDUCERS


@pytest.mark.long
def test_tiny_jobs_give_what_they_should_and_each_step_is_timed(running, monkeypatch):
    monkeypatch.setattr(warm, "WARM", 0)
    [steps] = tiny.run(running.config.path, 1)
    assert len(steps) == len(tiny.STEPS)
    assert len(tiny.actions(running.config.path, 1)) == 1
    assert all(seconds > 0 for seconds in steps)


@pytest.mark.long
def test_jobs_on_the_cluster_give_what_they_do_here(running, monkeypatch, tmp_path, capsys):
    monkeypatch.setattr(jobs, "ROUNDS", 1)
    loads = (
        jobs.Workload("words", lambda: zipf.text(50_000, folder=tmp_path), any_order),
        jobs.Workload("sort", lambda: tables.records(1000, folder=tmp_path), in_order),
    )
    jobs.report([(load, *jobs.rounds(running, load)) for load in loads])
    lines = capsys.readouterr().out.splitlines()
    assert [line.split(" | ")[0] for line in lines[2:4]] == ["| words", "| sort"]
    assert lines[4:6][1].startswith("words: CPU seconds on the cluster: child ")


@pytest.mark.long
def test_the_shapes_of_large_sorts_run_with_few_bytes(running, monkeypatch, tmp_path, capsys):
    monkeypatch.setattr(large_plan, "PAUSE_S", 0.3)
    large_plan.report(running, 40 << 20)
    real_sorts.report_ratio(running, real_sorts.unsorted(50_000, tmp_path), rounds=1)
    told = capsys.readouterr().out
    assert "3 x 8 tasks" in told
    assert "cluster / local: " in told


def test_pieces_are_measured_until_none_is_left(running, monkeypatch):
    assert min(pieces.measure(running, maps=1)) > 0
    with monkeypatch.context() as patch, pytest.raises(SystemExit, match="pieces are left"):
        patch.setattr(pieces.records, "clean_up", lambda store, run: None)
        pieces.measure(running, maps=1)
    pieces.records.clean_up(running.client, pieces.RUN)


def test_an_output_that_differs_stops_the_benchmark(running, monkeypatch, tmp_path):
    monkeypatch.setattr(jobs, "ROUNDS", 1)
    differs = iter([(1, 1), (2, 2)])
    load = jobs.Workload(
        "words", lambda: zipf.text(50_000, folder=tmp_path), lambda folder: next(differs)
    )
    with pytest.raises(SystemExit, match="words: the cluster's output is not the local one"):
        jobs.rounds(running, load)


def test_the_cost_of_a_death_is_the_ratio_of_the_seconds_in_the_table(capsys):
    deaths.report({"undisturbed": [4.0, 3.0, 8.0], "a worker dies": [5.0, 7.0, 9.0]})
    rows = capsys.readouterr().out.splitlines()[2:]
    assert rows == ["| undisturbed | 4.0 | 1.00 |", "| a worker dies | 7.0 | 1.75 |"]


@pytest.mark.long
def test_a_slow_worker_changes_no_output_and_its_cost_is_told(running, monkeypatch, capsys):
    monkeypatch.setattr(straggler, "ROUNDS", 1)
    took = straggler.rounds(running, maps=2, reduces=2, task_s=0.01)
    assert took.keys() == straggler.CASES.keys()
    seconds = dict(zip(straggler.CASES, (10.0, 20.0, 30.0)))
    straggler.report({name: [straggler.Took(seconds[name], 2)] for name in took})
    lines = capsys.readouterr().out.splitlines()
    assert lines[3] == "| one is ten times slower | 20.0 | 10.0 | 2.00 | 2 |"
    assert lines[-1] == "without backups it takes 50% longer (the paper: 44%)"


def test_others_tell_what_their_jobs_took_and_absent_ones_are_named(monkeypatch, capsys):
    monkeypatch.setattr(tasks, "OTHERS", (INSTALLED, ABSENT))
    tasks.compare(seconds=1.0, tasks=100)
    lines = capsys.readouterr().out.splitlines()
    assert lines[2:5] == [
        "| ours, on the cluster | 100 | 100 | 1.00 |",
        "| installed | 100 | 1,000 | 10.00 |",
        "| absent | not installed: no_such_program | | |",
    ]
    assert warm.tail(warm.said_seconds(INSTALLED, "tiny", 3)) == (2.0, 2.0)


@pytest.mark.long
def test_each_page_of_the_dashboard_is_loaded_and_its_cost_is_told(monkeypatch, capsys):
    monkeypatch.setattr(dashboard, "PAUSE_S", 0.1)
    dashboard.measure(tasks=200, size=4, loads=1, turns=1, turn_s=0.5)
    lines = capsys.readouterr().out.splitlines()
    pages = {line[:34].strip(): float(line.split()[-1]) for line in lines[1:7]}
    assert min(pages.values()) > 0
    assert {"the running job", "4 nodes and workers", "its past runs"} <= pages.keys()
    assert lines[-1].startswith("the master's CPU time: ")


@pytest.mark.long
def test_two_installations_take_turns(monkeypatch, tmp_path, capsys):
    monkeypatch.setattr(cache, "FOLDER", tmp_path)
    releases.main([sys.executable, "--scale", "0.001", "--rounds", "1"])
    rows = [line.split(" | ") for line in capsys.readouterr().out.splitlines()[2:-2]]
    assert [float(row[3].rstrip("|")) > 0 for row in rows] == [True] * len(releases.ROWS)


def test_a_lower_rate_than_the_other_release_is_a_ratio_above_one(capsys):
    releases.report([{"tasks": 80.0}], [{"tasks": 100.0}])
    assert "| 80.0 | 100.0 | 1.25 |" in capsys.readouterr().out


def test_releases_are_compared_only_if_their_outputs_are_equal(capsys):
    ours = [{"sort": 7.0, "checksum": 1}, {"sort": 9.0, "checksum": 1}]
    releases.report(ours, [{"sort": 10.0, "checksum": 1}])
    assert "| 8.0 | 10.0 | 0.80 |" in capsys.readouterr().out
    with pytest.raises(SystemExit, match="the outputs of the sorts differ"):
        releases.report(ours, [{"sort": 10.0, "checksum": 2}])


@pytest.mark.long
def test_an_application_is_timed_beside_its_neighbours(capsys):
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
def test_many_keys_are_repaired_in_each_phase_and_a_node_joins(engine, capsys):
    engine_named(engine)
    many_keys.main(f"--keys 2000 --join 2000 --seconds 1 --rounds 1 --engine {engine}".split())
    printed = capsys.readouterr().out
    assert all(f"{phase}: 99%" in printed for phase in (*many_keys.PHASES, "join"))


@pytest.mark.long
def test_many_jobs_are_measured_after_a_takeover(capsys):
    many_jobs.compare(10, 300, rounds=1)
    assert "jobs --limit 5" in capsys.readouterr().out
