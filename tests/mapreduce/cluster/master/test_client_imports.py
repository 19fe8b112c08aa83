"""What a command loads that only asks a master: nothing that runs tasks."""

import subprocess
import sys


def test_a_client_of_the_masters_does_not_load_what_runs_tasks() -> None:
    code = (
        "import sys, mapreduce.cluster.connection; "
        "print({'mapreduce.engine.processes', 'mapreduce.data', 'mapreduce.api'} "
        "& set(sys.modules))"
    )
    output = subprocess.run(
        [sys.executable, "-c", code], capture_output=True, text=True, check=True
    )
    assert output.stdout == "set()\n"
