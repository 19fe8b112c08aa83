"""Tests for the benchmark that checks the time limits for failover and for killing a job."""

import pytest

from benchmarks.faults import promises


@pytest.mark.long
def test_promises_benchmark_measures_failovers_and_job_kill(monkeypatch, capsys):
    monkeypatch.setattr(promises, "ROUNDS", 1)
    promises.main()
    rows = capsys.readouterr().out.splitlines()[2:]
    assert [row.split("|")[1].strip() for row in rows] == [
        "a new leader after SIGKILL",
        "a new leader after SIGSTOP",
        "a killed job is gone",
    ]


def test_promises_report_shows_a_slow_round_despite_a_good_median(capsys):
    promises.report([{promises.JOB_KILLED: seconds} for seconds in (0.5, 2.5, 0.25)])
    assert "| a killed job is gone | 0.50 | 2.50 | 2 | 2 of 3 |" in capsys.readouterr().out
