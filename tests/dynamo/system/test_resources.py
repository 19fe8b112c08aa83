"""The number of usable CPUs follows the affinity mask and the quota of cgroups."""

import math
import os

import psutil
import pytest

from dynamo.system import resources


def cgroup_v1_files(folder, quota):
    return {f"{folder}/cpu.cfs_quota_us": quota, f"{folder}/cpu.cfs_period_us": "1000"}


@pytest.mark.parametrize(
    ("kind", "groups", "root", "files", "expected"),
    [
        ("cgroup2", "0::/", "/", {"cpu.max": "1500 1000"}, 1.5),
        ("cgroup2", "0::/", "/", {"cpu.max": ""}, math.inf),
        ("cgroup2", "0::/a", "/", {"a/cpu.max": "max 1000", "b/cpu.max": "1 1000"}, math.inf),
        ("cgroup2", "0::/a/b", "/", {"a/cpu.max": "2000 1000", "a/b/cpu.max": "8000 1000"}, 2),
        ("cgroup", "3:cpu,cpuacct:/a\n2:cpuset:/b\n0::/", "/", cgroup_v1_files("a", "3000"), 3),
        ("cgroup", "1:cpu:/docker/7", "/docker/7", cgroup_v1_files(".", "500"), 0.5),
        ("cgroup", "1:cpu:/", "/", cgroup_v1_files(".", "-1"), math.inf),
    ],
)
def test_cpu_quota_is_the_lowest_of_a_cgroup_and_its_ancestors(
    kind, groups, root, files, expected, tmp_path
):
    (tmp_path / "cgroup").write_text(f"{groups}\n")
    (tmp_path / "mountinfo").write_text(
        f"1 0 8:1 / / rw - ext4 /dev/sda rw\n2 1 0:9 {root} {tmp_path} rw shared:4 - {kind} x rw\n"
    )
    for name, text in files.items():
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).write_text(f"{text}\n")
    assert resources.cgroup_quota(tmp_path) == expected


def test_without_cgroups_there_is_no_quota(tmp_path):
    assert resources.cgroup_quota(tmp_path) == math.inf


@pytest.mark.parametrize(("quota", "expected"), [(math.inf, 5), (9, 5), (2.5, 3), (0.1, 1)])
def test_usable_cpus_is_the_lower_of_affinity_and_quota_rounded_up(quota, expected, monkeypatch):
    monkeypatch.setattr(os, "sched_getaffinity", lambda pid: set(range(5)), raising=False)
    monkeypatch.setattr(resources, "cgroup_quota", lambda process: quota)
    assert resources.usable_cpus() == expected


def test_memory_is_the_lowest_limit_of_a_cgroup_and_its_ancestors(tmp_path):
    (tmp_path / "cgroup").write_text("0::/jobs/mine\n")
    (tmp_path / "mountinfo").write_text(f"1 0 0:1 / {tmp_path}/fs rw - cgroup2 cgroup2 rw\n")
    (tmp_path / "fs/jobs/mine").mkdir(parents=True)
    (tmp_path / "fs/jobs/mine/memory.max").write_text("max\n")
    assert resources.usable_memory_bytes(tmp_path) == psutil.virtual_memory().total
    (tmp_path / "fs/jobs/memory.max").write_text("4096000\n")
    assert resources.usable_memory_bytes(tmp_path) == 4_096_000


@pytest.mark.parametrize(
    ("kind", "group", "name", "text"),
    [
        ("cgroup2", "0::/", "memory.high", "4096000"),
        ("cgroup", "2:memory:/", "memory.stat", "rss 7\nhierarchical_memory_limit 4096000"),
    ],
)
def test_soft_and_hierarchical_limits_lower_usable_but_not_granted_memory(
    kind, group, name, text, tmp_path
):
    (tmp_path / "cgroup").write_text(f"{group}\n")
    (tmp_path / "mountinfo").write_text(f"1 0 0:1 / {tmp_path} rw - {kind} {kind} rw\n")
    (tmp_path / name).write_text(f"{text}\n")
    assert resources.usable_memory_bytes(tmp_path) == 4_096_000
    assert resources.granted_memory_bytes(tmp_path) == psutil.virtual_memory().total
