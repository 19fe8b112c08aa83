"""A worker's tasks reuse the buffers that they free, unless their memory is limited."""

import platform

import pytest

from mapreduce.engine.processes.worker_limits import WorkerLimits
from tests.mapreduce.bench import Bench

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(platform.libc_ver()[0] != "glibc", reason="only glibc has mallopt"),
]

WORKER = WorkerLimits(worker="w1")
PRINT_KEPT_MIB = """\
import psutil
process, buffers = psutil.Process(), [None] * {0}
before = process.memory_info().rss
for number in range({0}): buffers[number] = b"x" * (1 << 20)
del buffers
print(process.memory_info().rss - before >> 20)
"""


@pytest.mark.parametrize(
    ("allowance", "options", "freed_mib", "is_kept"),
    [
        pytest.param(WORKER, {}, 40, True, id="a worker"),
        pytest.param(WORKER, {}, 80, False, id="too much"),
        pytest.param(WORKER, {"memory_limit_bytes": 1 << 30}, 40, False, id="the job's limit"),
        pytest.param(
            WorkerLimits(worker="w1", sandbox="limits", memory_mb=512),
            {},
            40,
            False,
            id="the worker's limit",
        ),
        pytest.param(WorkerLimits(), {}, 40, False, id="the local runner"),
    ],
)
def test_freed_buffers_are_retained_up_to_a_cap_only_on_unlimited_workers(
    tmp_path, allowance, options, freed_mib, is_kept
):
    bench = Bench(tmp_path, allowance=allowance)
    try:
        outcome = bench.run(PRINT_KEPT_MIB.format(freed_mib), **options)
    finally:
        bench.executor.close()
    assert outcome.error == ""
    assert (int(outcome.output) > freed_mib / 2) == is_kept
