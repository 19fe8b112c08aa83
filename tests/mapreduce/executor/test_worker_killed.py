"""Tests that a killed worker leaves no folder and no task, even a paused or sandboxed task."""

import subprocess
import sys
from pathlib import Path

import pytest

from mapreduce.engine.processes import killing
from tests.mapreduce.bench import alive, stat
from tests.mapreduce.sandboxes import needs_bwrap
from tests.support.waiting import wait_until

pytestmark = [
    pytest.mark.systems,
    pytest.mark.skipif(sys.platform != "linux", reason="sandboxes and limits need Linux"),
]

WORKER = """
import sys, time
from pathlib import Path
from mapreduce.engine.processes import sandbox
from mapreduce.engine.processes.worker_limits import BindMount, WorkerLimits
from tests.mapreduce.bench import Bench

folder, mode = Path(sys.argv[1]), sys.argv[2]
store = str(folder / "store")
with sandbox.home() as home:
    print(home, flush=True)
    binds = (BindMount(store, store, True),)
    allowance = WorkerLimits(
        worker="w1", sandbox=mode, cpu_share=0.01, scratch_root=home, binds=binds
    )
    bench = Bench(folder, allowance=allowance)
    begins = f"open({store!r} + '/runs', 'w').close()"
    bench.executor.start(*bench.order(begins + "\\nos.fork()\\nwhile True: pass"))
    time.sleep(600)
"""


@pytest.mark.parametrize("mode", ["limits", pytest.param("bwrap", marks=needs_bwrap)])
def test_paused_tasks_end_when_their_worker_is_killed(tmp_path: Path, mode: str) -> None:
    worker = subprocess.Popen(
        [sys.executable, "-c", WORKER, str(tmp_path), mode], stdout=subprocess.PIPE, text=True
    )
    assert worker.stdout
    with worker:
        try:
            home = Path(worker.stdout.readline().strip())
            wait_until(lambda: (tmp_path / "store" / "runs").exists(), "the task")
            tasks = killing.descendants(worker.pid)
            wait_until(lambda: [stat(pid)[:1] for pid in tasks].count([b"T"]) > 0, "a stop")
        finally:
            worker.kill()
    wait_until(lambda: not any(map(alive, tasks)), "the end of the tasks")
    wait_until(lambda: not home.exists(), "the end of the folder")
