"""Tests of the benchmark that compares real jobs on a cluster with Dask and PySpark."""

import re

import pytest

from benchmarks.cluster_jobs import peers
from benchmarks.support.contest import SINCE_READY, Contestant, pipeline


def run_script_as_sort(script, folder, monkeypatch):
    """Run a shell script as the only contestant. The script reports that it took 1.5 seconds."""
    command = pipeline(f'{script} > "$1/part-0"; echo {SINCE_READY} 1.5')
    monkeypatch.setattr(peers, "contestants", lambda work: {"sh": Contestant("a script", command)})
    return peers.run_work("sort", 0.01, ["sh"], rounds=2, folder=folder)


def test_each_round_prints_the_time_that_the_program_reports(tmp_path, monkeypatch, capsys):
    assert run_script_as_sort('sort "$2"', tmp_path, monkeypatch) == {"sh": [1.5, 1.5]}
    assert "sort, round 2, a script: 1.5 s" in capsys.readouterr().out


@pytest.mark.parametrize(
    ("script", "message"),
    [
        ('cat "$2"', "is not in order"),
        ('sort "$2" | sed 1d', "its 99 lines differ from the expected 100"),
        ('sort "$2" | cut -f 1', "its 100 lines differ from the expected 100"),
    ],
)
def test_a_wrong_output_stops_the_benchmark(script, message, tmp_path, monkeypatch):
    with pytest.raises(SystemExit, match=message):
        run_script_as_sort(script, tmp_path, monkeypatch)


def test_table_divides_our_time_by_the_other_time_within_each_round(monkeypatch):
    monkeypatch.setitem(peers.PROGRAMS, "dask", Contestant("absent", (), ("no_such_program",)))
    times = {"ours-3": [2.0, 9.0, 6.0], "ours-1": [1.0, 3.0, 4.0]}
    assert peers.table({"sort": times}, ["ours-3", "ours-1", "dask"]).splitlines() == [
        "| | sort, s | ours ÷ this |",
        "|---|---:|---:|",
        "| ours, three replicas | 6.0 | 1.00 |",
        "| ours, one replica | 3.0 | 2.00 |",
        "| absent | not installed: no_such_program | |",
    ]


@pytest.mark.long
@pytest.mark.parametrize("key", ["ours-3", "ours-1"])
def test_our_cluster_counts_and_sorts_a_small_input_correctly(key, tmp_path, capsys):
    peers.main(f"--words-mb 0.5 --sort-mb 0.5 --contestants {key} --inputs {tmp_path}".split())
    name = peers.PROGRAMS[key].name
    assert re.search(rf"\| {name} \| [\d.]+ \|[\d. ]+\| [\d.]+", capsys.readouterr().out)
