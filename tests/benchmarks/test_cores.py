"""Smoke tests for the `cores` benchmark, whose programs check their own results."""

import re

import pytest

from benchmarks.cluster_jobs import cores


@pytest.mark.long
def test_cores_benchmark_prints_portion_cost_and_slots_used(capsys):
    sizes = "--work-s", "1", "--portions", "20", "--shuffle-mb", "0"
    cores.main([*sizes, "--slots", "2", "--only", "paths"])
    printed = capsys.readouterr().out
    assert re.match(r"20 portions: [\d.]+ ms", printed)
    assert re.search(r"text file \| [012] \| [012] \|", printed)


@pytest.mark.long
def test_cores_benchmark_measures_shuffles_with_one_and_default_node_count(capsys):
    cores.main(["--work-s", "0", "--portions", "0", "--shuffle-mb", "2", "--slots", "16"])
    rows = re.findall(r"\| ([12]) \| (\w+) of .* \| \d+ \| ([\d.]+) \|", capsys.readouterr().out)
    assert rows[:2] == [("1", "sort", "1.00"), ("1", "join", "1.00")]
    assert [job for _, job, _ in rows[2:]] == ["sort", "join"]
