"""The benchmark `cores` runs. Its programs check their own results."""

import re

import pytest

from benchmarks.cluster_jobs import cores


@pytest.mark.long
def test_it_prints_the_cost_of_a_portion_and_a_row_for_a_program(capsys):
    sizes = "--work-s", "1", "--portions", "20", "--shuffle-mb", "0"
    cores.main([*sizes, "--slots", "2", "--only", "paths"])
    printed = capsys.readouterr().out
    assert re.match(r"20 portions: [\d.]+ ms", printed)
    assert re.search(r"text file \| [012] \| [012] \|", printed)


@pytest.mark.long
def test_it_prints_the_cores_that_one_node_and_the_default_nodes_serve(capsys):
    cores.main(["--work-s", "0", "--portions", "0", "--shuffle-mb", "2", "--slots", "16"])
    rows = re.findall(r"\| ([12]) \| (\w+) of .* \| \d+ \| ([\d.]+) \|", capsys.readouterr().out)
    assert rows[:2] == [("1", "sort", "1.00"), ("1", "join", "1.00")]
    assert [job for _, job, _ in rows[2:]] == ["sort", "join"]
