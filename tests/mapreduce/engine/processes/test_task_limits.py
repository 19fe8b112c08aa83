"""Tests that a task's error names the exceeded limit, its value, and how to raise it."""

import sys
import tempfile

import pytest

from mapreduce.errors import JobError
from mapreduce.features.checks import check_spec
from tests.mapreduce.bench import Bench
from tests.mapreduce.specs import job_spec

pytestmark = pytest.mark.slow

MIB = 1 << 20


def test_an_attempt_is_ended_at_its_time_limit(bench: Bench) -> None:
    bench.run("pass")
    outcome = bench.run("print('so far')\nwhile True: pass", time_limit_s=1.0)
    assert "time limit of 1 s" in outcome.error
    assert "--time-limit" in outcome.error
    assert "so far" in outcome.error
    assert bench.run("print('next')", number=2, time_limit_s=60.0).output == "next\n"


@pytest.mark.skipif(sys.platform != "linux", reason="macOS has no such limit")
def test_memory_limit_is_enforced_separately_for_each_task(bench: Bench) -> None:
    limit = {"memory_bytes": 16 * MIB, "memory_limit_bytes": 64 * MIB}
    outcome = bench.run("self.held = bytearray(200 << 20)", **limit)
    assert "MemoryError" in outcome.error
    assert "memory limit of 64 MiB" in outcome.error
    assert "--memory-limit" in outcome.error
    assert bench.run("self.held = bytearray(40 << 20)", number=2, **limit).error == ""
    assert bench.run("self.held = bytearray(200 << 20)", number=3).error == ""


def test_error_of_crashed_task_mentions_the_memory_limit(bench: Bench) -> None:
    outcome = bench.run("os.abort()", memory_bytes=16 * MIB, memory_limit_bytes=64 * MIB)
    assert "SIGABRT" in outcome.error
    assert "memory limit of 64 MiB" in outcome.error


def test_full_disk_error_names_machine_folder_and_free_space(bench: Bench) -> None:
    outcome = bench.run("with open('/dev/full', 'w') as full: full.write('x')")
    assert "No space left on device" in outcome.error
    assert "on this machine" in outcome.error
    assert "bytes are free in" in outcome.error


def test_unusable_temp_folder_fails_the_attempt_but_slot_stays_usable(
    bench: Bench, monkeypatch: pytest.MonkeyPatch
) -> None:
    bench.run("pass")
    with monkeypatch.context() as changed:
        changed.setenv("TMPDIR", "/dev/null/nowhere")
        changed.setattr(tempfile, "tempdir", "/dev/null/nowhere")
        outcome = bench.run("pass", job="other")
    assert "no process could be started" in outcome.error
    assert "on this machine" in outcome.error
    assert bench.run("pass", job="other", number=2).error == ""


@pytest.mark.parametrize(
    ("fields", "said"),
    [
        ({"time_limit_s": -1.0}, "time_limit_s"),
        ({"memory_limit_bytes": 1 * MIB}, "the limit must be larger"),
        ({"skip_bad_records": -1}, "skip_bad_records"),
        ({"priority": 0.0}, "priority"),
        ({"slow_start": 1.5}, "slow_start"),
    ],
)
def test_job_spec_with_invalid_limit_is_refused(fields: dict, said: str) -> None:
    with pytest.raises(JobError, match=said):
        check_spec(job_spec(**fields))
