"""The benchmark `cores` runs. Its programs check their own results."""

import re

import pytest

from benchmarks import cores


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
    assert re.search(r"\| 1( \| \d+){2} \|\n\| [12]( \| \d+){2} \|", capsys.readouterr().out)
