"""Tests that each everyday pipeline matches its handwritten program on a small input."""

import pytest

from benchmarks.local_jobs import everyday
from benchmarks.programs import our_everyday
from benchmarks.support.contest import one_round


@pytest.mark.max_cases(slow=1)
@pytest.mark.slow
@pytest.mark.parametrize("name", everyday.WORKS)
def test_everyday_pipeline_output_matches_the_handwritten_program(name, tmp_path):
    work = everyday.WORKS[name]
    sources = work.inputs(work.size // 1000, folder=tmp_path)
    _, expected = one_round(everyday.contestants(name)["hand"], sources, work.check)
    program = our_everyday.PROGRAMS[work.program or name]
    program(str(tmp_path / "ours"), *map(str, sources), runner="inline")
    assert expected[0] >= 20
    assert work.check(tmp_path / "ours") == expected
