"""The peak of memory over a part of a process's life."""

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
def test_peaks_below_and_above_the_size_of_the_parent_are_measured():
    printed = subprocess.check_output([sys.executable, "-c", PARENT, CHILD])
    idle, *later = map(int, printed.split())
    assert idle < 60
    assert [peak - idle for peak in later] == pytest.approx([20, 120, 0], abs=10)
