"""The benchmark `cores` runs. Its programs check their own results."""

import re

import pytest

from benchmarks import cores


@pytest.mark.long
def test_it_prints_the_cost_of_a_portion_and_a_row_for_a_program(capsys):
    cores.main(["--work-s", "1", "--portions", "20", "--slots", "2", "--only", "paths"])
    printed = capsys.readouterr().out
    assert re.match(r"20 portions: [\d.]+ ms", printed)
    assert re.search(r"text file \| [012] \| [012] \|", printed)
