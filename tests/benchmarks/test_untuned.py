"""Tests that each untuned pipeline matches its handwritten twin on a small input."""

import pytest

from benchmarks.local_jobs import untuned
from benchmarks.support.contest import one_round


@pytest.mark.max_cases(slow=1)
@pytest.mark.slow
@pytest.mark.parametrize("name", untuned.FORMATS)
def test_untuned_pipeline_matches_its_twin_as_a_script_and_as_a_job_file(name, tmp_path):
    inputs = untuned.inputs_of(name, 0.01, tmp_path)
    _, expected = one_round(untuned.script(name, "by_hand"), inputs, untuned.same_rows)
    assert expected[0] > 1
    assert one_round(untuned.script(name, "ours"), inputs, untuned.same_rows)[1] == expected
    if untuned.FORMATS[name]:
        job_file = untuned.command(name, inputs)
        assert one_round(job_file, inputs[:1], untuned.same_rows)[1] == expected
