"""Tests of local runs that request more processes than the open file limit allows."""

import pytest

from tests.mapreduce.executor.programs import program

pytestmark = pytest.mark.slow

RUN = """
    import resource, time
    sys.stderr = sys.stdout
    hard = {hard} or resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, ({soft}, hard))
    os.mkdir(begun := os.path.abspath("begun"))

    def meet(number):
        open(os.path.join(begun, str(number)), "w").close()
        while len(os.listdir(begun)) < {at_once}:
            time.sleep(0.01)
        return os.getpid()

    pids = Dataset.range(24, per_task=1).map(meet).collect(processes=24, max_attempts=1)
    print(len(set(pids)), "processes; limit", resource.getrlimit(resource.RLIMIT_NOFILE)[0])
"""


def test_low_soft_limit_on_open_files_is_raised(tmp_path):
    printed = program(tmp_path, RUN.format(soft=128, hard=256, at_once=24))
    assert "24 processes; limit 256" in printed and "warning" not in printed


@pytest.mark.long
def test_sufficient_open_file_limit_is_unchanged(tmp_path):
    assert "24 processes; limit 700" in program(tmp_path, RUN.format(soft=700, hard=0, at_once=24))


@pytest.mark.long
def test_low_hard_limit_on_open_files_reduces_the_process_count(tmp_path):
    printed = program(tmp_path, RUN.format(soft=128, hard=128, at_once=8))
    assert "using 8 of 24 processes" in printed and "(`ulimit -Hn`) to 256" in printed
    assert "8 processes; limit 128" in printed
