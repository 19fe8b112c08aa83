"""A program's first template process starts early, and receives its thread counts later."""

import os
import subprocess
import sys
import textwrap
from pathlib import Path

import pytest

pytestmark = [
    pytest.mark.skipif(sys.platform != "linux", reason="does not apply: only Linux forks"),
    pytest.mark.slow,
    pytest.mark.spawns,
]

PRELUDE = """
import os, resource, sys, psutil
from mapreduce import Job

resource.setrlimit(resource.RLIMIT_NOFILE, [resource.getrlimit(resource.RLIMIT_NOFILE)[1]] * 2)

def in_task(function, **options):
    return Job("probe", mapper=lambda _: [(0, function())], **options).run("range:1")[0][1]
"""
JOB_FILE = """
import os, psutil
from mapreduce import Job

print(*(child.pid for child in psutil.Process().children()))
job = Job("probe", mapper=lambda _: [(os.getppid(), 0)])
"""


def run_program(folder: Path, text: str, *arguments: str) -> list[str]:
    command = [sys.executable, "-c", PRELUDE + textwrap.dedent(text), *arguments]
    return subprocess.check_output(command, cwd=folder, text=True).split()


def test_command_starts_the_template_before_loading_the_job_file(tmp_path):
    (tmp_path / "job.py").write_text(JOB_FILE)
    main = "from dynamo.cli.mapreduce import main; main()"
    [template] = run_program(tmp_path, main, "run", "job.py", "range:1", "-o", "out")
    assert (tmp_path / "out" / "part-00000").read_text().split()[0] == template


def test_program_starts_the_template_before_importing_the_runner(tmp_path):
    program = """
        def show_children(event, arguments):
            if event == "import" and arguments[0] == "mapreduce.runners.driver":
                print(*(child.pid for child in psutil.Process().children()))
        sys.addaudithook(show_children)
        print(in_task(os.getppid))
    """
    started, used = run_program(tmp_path, program)
    assert started == used


def test_no_template_is_started_that_the_job_could_not_use(tmp_path):
    program = """
        from mapreduce.executor.templates import early
        early.start_template("inline", has_env=False)
        early.start_template("local", has_env=True)
        resource.setrlimit(resource.RLIMIT_NOFILE, (100, 1000))
        early.start_template("local", has_env=False)
        print(psutil.Process().children())
    """
    assert run_program(tmp_path, program) == ["[]"]


@pytest.mark.long
def test_jobs_with_different_thread_counts_share_a_template_until_numpy_loads(tmp_path):
    program = """
        def show(threads):
            probe = lambda: (os.getppid(), os.environ["OMP_NUM_THREADS"])
            print(*in_task(probe, env={"OMP_NUM_THREADS": threads}))
        show("3")
        show("4")
        import numpy
        show("5")
        show("6")
    """
    printed = run_program(tmp_path, program)
    first, second, third, fourth = printed[::2]
    assert printed[1::2] == ["3", "4", "5", "6"]
    assert first == second == third != fourth


@pytest.mark.long
def test_library_imported_at_startup_sees_the_thread_count_of_each_job(tmp_path, monkeypatch):
    (tmp_path / "sitecustomize.py").write_text(
        "import msgspec, os, sys; sys.threads = os.environ.get('OMP_NUM_THREADS')"
    )
    monkeypatch.setenv("PYTHONPATH", str(tmp_path), prepend=os.pathsep)
    program = """
        for threads in "34":
            print(in_task(lambda: sys.threads, env={"OMP_NUM_THREADS": threads}))
    """
    assert run_program(tmp_path, program) == ["3", "4"]
