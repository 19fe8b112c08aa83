"""The benchmark of the promises about time runs, and shows a promise that was broken."""

import pytest

from benchmarks.faults import promises


@pytest.mark.long
def test_each_promise_is_measured(monkeypatch, capsys):
    monkeypatch.setattr(promises, "ROUNDS", 1)
    promises.main()
    rows = capsys.readouterr().out.splitlines()[2:]
    assert [row.split("|")[1].strip() for row in rows] == [
        "a new leader after SIGKILL",
        "a new leader after SIGSTOP",
        "a killed job is gone",
    ]


def test_a_good_median_does_not_hide_a_slow_round(capsys):
    promises.report([{promises.JOB_KILLED: seconds} for seconds in (0.5, 2.5, 0.25)])
    assert "| a killed job is gone | 0.50 | 2.50 | 2 | 2 of 3 |" in capsys.readouterr().out
