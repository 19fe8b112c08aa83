"""Tests for the harness that measures competing programs and compares their outputs."""

import sys
from subprocess import PIPE, Popen

import pytest

from benchmarks.support import contest
from benchmarks.support.contest import (
    Aim,
    Contestant,
    any_order,
    in_order,
    pipeline,
    ratio,
    run_contest,
)
from benchmarks.support.measured import Measure, measure, peak_bytes, process_tree

SORT = Contestant("sort", pipeline('sort "$2" > "$1/part-0"'))
REVERSED = Contestant("reversed", pipeline('sort -r "$2" > "$1/part-0"'))
TWICE = Contestant("twice", pipeline('cat "$2" "$2" > "$1/part-0"'))


@pytest.fixture(autouse=True)
def one_round(monkeypatch):
    monkeypatch.setattr(contest, "ROUNDS", 1)


@pytest.fixture
def letters(tmp_path):
    path = tmp_path / "letters"
    path.write_text("b\na\nc\n")
    return path


def test_result_table_has_a_row_per_program_and_a_line_per_aim(letters, capsys):
    run_contest([SORT, REVERSED], [letters], [Aim("reversed", "sort", 1.5)])
    lines = capsys.readouterr().out.splitlines()
    assert [line.split("|")[1].strip() for line in lines[2:4]] == ["sort", "reversed"]
    assert lines[-1].endswith("times sort (aim: at most 1.5)")


def test_missing_program_is_skipped_and_reported_as_not_installed(letters, capsys):
    absent = Contestant("absent", ("nothing",), ("no_such_program",))
    run_contest([SORT, absent], [letters], [Aim("absent", "sort", 1.0)])
    printed = capsys.readouterr().out
    assert "| absent | not installed: no_such_program" in printed
    assert "aim" not in printed


def test_benchmark_stops_if_programs_write_different_lines(letters):
    with pytest.raises(SystemExit, match="twice wrote 6 lines, sort 3"):
        run_contest([SORT, TWICE], [letters])


def test_sort_benchmark_stops_if_output_is_unsorted(letters):
    with pytest.raises(SystemExit, match="part-0 is not in order"):
        run_contest([SORT, REVERSED], [letters], check=in_order)


def test_in_order_checks_the_order_across_part_files(tmp_path):
    (tmp_path / "part-0").write_text("a\nb\n")
    (tmp_path / "part-1").write_text("b\nc\n")
    assert in_order(tmp_path) == any_order(tmp_path)
    (tmp_path / "part-2").write_text("a\n")
    with pytest.raises(SystemExit, match="part-2 is not in order"):
        in_order(tmp_path)


def test_failing_program_stops_the_benchmark_with_its_stderr():
    with pytest.raises(SystemExit, match="no such thing"):
        measure(["sh", "-c", "echo no such thing >&2; exit 3"])


@pytest.mark.skipif(sys.platform != "linux", reason="memory is read of /proc")
def test_peak_memory_is_measured_for_each_process_in_a_tree():
    child = 'text = b"x" * (40 << 20); del text; print("had it", flush=True); input()'
    command = ["sh", "-c", '"$@"; true', "sh", sys.executable, "-S", "-c", child]
    with Popen(command, stdin=PIPE, stdout=PIPE) as process:
        process.stdout.readline()
        peaks = sorted(map(peak_bytes, process_tree(process.pid)))
        process.communicate(b"\n")
    assert len(peaks) == 2
    assert peaks[0] < 20 << 20
    assert 40 << 20 <= peaks[1] < 80 << 20


def test_time_ratio_is_the_median_over_rounds_that_both_programs_ran():
    def rounds(*seconds):
        return [Measure(each, 0, "") for each in seconds]

    assert ratio(rounds(2, 30, 8), rounds(1, 10, 2)) == 3
    assert ratio(rounds(20), rounds(4, 1, 1)) == 5
