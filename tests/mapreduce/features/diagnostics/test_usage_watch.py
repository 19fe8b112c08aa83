"""An attempt's outcome includes its resource usage even if its process is killed or crashes."""

import resource

import pytest

from mapreduce.engine.processes import peak_memory
from mapreduce.engine.processes.worker_limits import WorkerLimits
from tests.mapreduce.bench import Bench
from tests.mapreduce.sandboxes import box, needs_bwrap
from tests.support.waiting import DEADLINE_S, wait_until

pytestmark = pytest.mark.slow

MIB = 1 << 20
COMPUTE = "until = time.process_time() + {}\nwhile time.process_time() < until: pass\n"
HOLD = "held = b'x' * ({} << 20)\n"


@pytest.mark.parametrize("sandboxed", [False, pytest.param(True, marks=needs_bwrap)])
def test_usage_of_a_timed_out_attempt_excludes_earlier_attempts(sandboxed, tmp_path):
    code = (
        "if self.context.task.endswith('.1'):\n"
        + "".join(f"    {line}\n" for line in (HOLD.format(150) + COMPUTE.format(1)).splitlines())
        + "else:\n"
        "    import ctypes; b'x' * (60 << 20); ctypes.PyDLL(None).sleep(600)"  # holds the GIL
    )
    bench = box(tmp_path) if sandboxed else Bench(tmp_path)
    with bench.executor:
        assert bench.run(code).usage.peak_memory_bytes > 150 * MIB
        subjob, task = bench.order(code, number=2, time_limit_s=DEADLINE_S)
        bench.executor.start(subjob, task)

        def has_grown():
            peaks = [one.usage.peak_memory_bytes for one in bench.executor.progress if one.usage]
            return any(60 * MIB < peak < 150 * MIB for peak in peaks)

        wait_until(has_grown, "its memory")
        bench.executor._running[task.attempt].slot.process.limit_time(1e-9)
        killed = bench.done.get(timeout=DEADLINE_S)
    assert "time limit" in killed.error
    assert 60 * MIB < killed.usage.peak_memory_bytes < 150 * MIB
    assert 0 < killed.usage.cpu_seconds < 1


@pytest.mark.long
def test_crashed_attempt_reports_its_final_peak_memory(bench, monkeypatch):
    own_mib = peak_memory.maxrss_bytes(resource.getrusage(resource.RUSAGE_SELF)) // MIB
    # Simulate a crash that comes before any periodic measurement.
    monkeypatch.setattr(peak_memory, "of_process", lambda pid: 0)
    crashed = bench.run(COMPUTE.format(0.2) + HOLD.format(own_mib + 20) + "os.kill(os.getpid(), 9)")
    assert "SIGKILL" in crashed.error
    assert crashed.usage.peak_memory_bytes > (own_mib + 20) * MIB
    assert crashed.usage.cpu_seconds >= 0.2


def test_attempt_killed_for_memory_reports_its_peak_memory(tmp_path):
    bench = Bench(tmp_path, allowance=WorkerLimits(sandbox="limits", memory_mb=128))
    shared = (  # RLIMIT_DATA does not apply to shared memory.
        "import mmap\nheld = mmap.mmap(-1, 160 << 20)\n"
        "for _ in range(160): held.write(b'x' * (1 << 20))\ntime.sleep(600)"
    )
    with bench.executor:
        killed = bench.run(shared)
    assert "allows a task 128 MiB" in killed.error
    assert killed.usage.peak_memory_bytes > 128 * MIB
