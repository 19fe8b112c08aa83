"""Tests of detecting the GPUs that a process may assign to its tasks."""

import pytest

from mapreduce.engine.processes import machine


@pytest.fixture
def device_files(tmp_path, monkeypatch):
    for name in ("nvidia2", "nvidia5", "nvidia6", "nvidiactl", "nvidia-uvm"):
        (tmp_path / name).touch()
    for name in ("CUDA_VISIBLE_DEVICES", "SLURM_JOB_ID", "SLURM_GPUS_ON_NODE"):
        monkeypatch.delenv(name, raising=False)
    return tmp_path


def test_all_gpus_are_found_when_unrestricted(device_files):
    assert (machine.gpu_devices(device_files), machine.gpu_restriction()) == (("0", "1", "2"), "")


@pytest.mark.parametrize(
    ("visible", "devices"),
    [
        ("2, 0", "2 0"),
        ("0,2,-1,1", "0 2"),
        ("1,3,0", "1"),
        ("1,,2", "1"),
        ("+1,02x", "1 2"),
        ("0,1,00", ""),
        ("1,GPU-ab", "1"),
        ("GPU-ab,GPU-cd,0", "GPU-ab GPU-cd"),
        ("GPU-ab,GPU-ab", ""),
        ("MIG-ab,MIG-cd", "MIG-ab MIG-cd"),
        ("", ""),
        ("-1,0", ""),
        ("NoDevFiles", ""),
    ],
)
def test_cuda_visible_devices_is_parsed_by_cuda_rules(visible, devices, device_files, monkeypatch):
    monkeypatch.setenv("CUDA_VISIBLE_DEVICES", visible)
    assert machine.gpu_devices(device_files) == tuple(devices.split())


def test_a_slurm_job_has_only_its_own_gpus(device_files, monkeypatch):
    monkeypatch.setenv("SLURM_JOB_ID", "7")
    assert (machine.gpu_devices(device_files), machine.gpu_restriction()) == ((), "the Slurm job")
    # A GPU count alone does not say which of the three GPUs belongs to the job.
    monkeypatch.setenv("SLURM_GPUS_ON_NODE", "1")
    assert machine.gpu_devices(device_files) == ()
    monkeypatch.setenv("SLURM_GPUS_ON_NODE", "3")
    assert machine.gpu_devices(device_files) == ("0", "1", "2")
    monkeypatch.setenv("CUDA_VISIBLE_DEVICES", "1")
    assert machine.gpu_devices(device_files) == ("1",)
