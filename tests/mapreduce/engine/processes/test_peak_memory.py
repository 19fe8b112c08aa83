"""Tests of measuring a process's peak memory during an interval."""

import subprocess
import sys

import pytest

PARENT = """
import os, sys
large = b"x" * (80 << 20)
os.execv(sys.executable, [sys.executable, "-c", *sys.argv[1:]])
"""
CHILD = """
from mapreduce.engine.processes.peak_memory import PeakMemory
for megabytes in (0, 20, 120, 0):
    memory = PeakMemory(resets=True)
    len(b"x" * (megabytes << 20))
    print(memory.read_bytes() >> 20)
"""


@pytest.mark.slow
@pytest.mark.skipif(sys.platform != "linux", reason="only Linux resets the peak")
def test_peak_memory_is_measured_independently_of_the_size_before_exec():
    printed = subprocess.check_output([sys.executable, "-c", PARENT, CHILD])
    idle, *later = map(int, printed.split())
    assert idle < 60
    assert [peak - idle for peak in later] == pytest.approx([20, 120, 0], abs=10)
