"""How the workers in a cluster.ini divide their machine's CPUs, memory and GPUs."""

import pytest

from dynamo.config import load
from dynamo.errors import ConfigError
from mapreduce.cluster.launch.worker_resources import declared
from mapreduce.engine.processes.worker_limits import WorkerLimits

GIB = 1 << 30
MACHINE = WorkerLimits(cpus=16, memory_bytes=64 * GIB, gpu_devices=("4", "5", "6"))
SERVERS = "[node n1]\naddress = 127.0.0.1:1\n[master m1]\naddress = 127.0.0.1:2\n"


def shares(tmp_path, *sections: str, restriction: str = "CUDA_VISIBLE_DEVICES"):
    workers = (f"[worker w{n}]\nnode = n1\n{keys}\n" for n, keys in enumerate(sections))
    path = tmp_path / "cluster.ini"
    path.write_text(SERVERS + "".join(workers))
    all_workers = load(path).workers
    found = (declared(me, all_workers, MACHINE, gpu_restriction=restriction) for me in all_workers)
    return [(one["cpus"], one["memory_bytes"] // GIB, "".join(one["gpu_devices"])) for one in found]


def test_workers_on_a_machine_share_the_undeclared_resources(tmp_path):
    small = "slots = 1"
    assert shares(tmp_path, small, small) == [(8, 32, "45"), (8, 32, "6")]
    large = "cpus = 12\nmemory = 60 GiB\ngpus = 1"
    assert shares(tmp_path, large, small) == [(12, 60, "4"), (4, 4, "56")]
    assert shares(tmp_path, "slots = 20\nsandbox = bwrap", small) == [(20, 32, ""), (8, 32, "456")]


def test_declared_gpus_may_exceed_detected_gpus_but_not_cuda_visible_devices(tmp_path):
    two = "gpus = 2\ncpus = 1\nmemory = 1 GiB"
    assert shares(tmp_path, two, two, restriction="") == [(1, 1, "01"), (1, 1, "23")]
    with pytest.raises(ConfigError, match="declare 4 GPUs, but CUDA_VISIBLE_DEVICES has 3"):
        shares(tmp_path, two, two)


@pytest.mark.parametrize(
    ("keys", "error"),
    [
        ("memory = 64", "expected a size"),
        ("gpus = 1\nsandbox = bwrap", "see no devices"),
        ("slots = 1\nsandbox = limits\nmemory_mb = 512\nmemory = 1 GB", "leave one of them out"),
    ],
)
def test_invalid_worker_resource_settings_are_refused(tmp_path, keys, error):
    with pytest.raises(ConfigError, match=error):
        shares(tmp_path, keys)
