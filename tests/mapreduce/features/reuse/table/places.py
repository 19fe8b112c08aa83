"""The columns of the table: the places where a mapper's code can live, and the runners.

`project.Project` replaces the words in angle brackets with the fields of a `kinds.Kind`. Each
mapper outputs the kind's value with a random token, which shows whether the task has run again.
"""

from collections.abc import Mapping
from typing import NamedTuple


class Place(NamedTuple):
    """A project's files, and how its job is started."""

    files: Mapping[str, str]
    arguments: str = ""
    """The arguments of `mapreduce run`. Without them, `main.py` or `notebook` starts the job."""


_IMPORTS = "import os, pickle, sys\nfrom pathlib import Path\n"
_MAPPER = f"""{_IMPORTS}import mapreduce
<code>

def mapper(line):
    yield str(<value>), os.urandom(8).hex()
"""
_JOB = "mapreduce.Job('table', mapper=mapper, reducers=<reducers>"
_JOB_FILE = f"job = {_JOB}, <options>)\n"
_RUN = f"{_JOB}, **mode, <options>).run(*inputs, **where)"
_SCRIPT = f"""
if __name__ == "__main__":
    import json
    mode, inputs, where = json.loads(input())
    {_RUN}
"""
_IMPORTING = "from pathlib import Path\nimport mapreduce\nfrom {} import mapper\n"
_PACKAGE = {
    "shop/__init__.py": "",
    "shop/jobs/__init__.py": "from .logic import mapper",
    "shop/jobs/logic.py": _MAPPER,
}
_PYTHON_PROGRAM = f"""{_IMPORTS}<code>

for line in sys.stdin.read().split():
    print(<value>, os.urandom(8).hex(), sep="\\t")
"""
_SHELL_PROGRAM = """#!/bin/sh
while read -r line; do
    printf '%s\\t%s\\n' "<shell>" "$(od -An -N8 -tx8 /dev/urandom)"
done
"""

PLACES = {
    "job file": Place({"job.py": _MAPPER + _JOB_FILE}, "job.py"),
    "script": Place({"main.py": _MAPPER + _SCRIPT}),
    "notebook": Place({"notebook": _MAPPER, "last cell": _RUN}),
    "module": Place({"logic.py": _MAPPER, "main.py": _IMPORTING.format("logic") + _SCRIPT}),
    "package": Place({**_PACKAGE, "job.py": _IMPORTING.format("shop.jobs") + _JOB_FILE}, "job.py"),
    "Python executable": Place(
        {"map.py": _PYTHON_PROGRAM}, "--reducers 0 --mapper '<python> map.py'"
    ),
    "absolute Python executable": Place(
        {"map.py": _PYTHON_PROGRAM}, "--reducers 0 --mapper '<python> <root>/map.py'"
    ),
    "shell executable": Place({"map.sh": _SHELL_PROGRAM}, "--reducers 0 --mapper ./map.sh"),
    "absolute shell executable": Place(
        {"map.sh": _SHELL_PROGRAM}, "--reducers 0 --mapper <root>/map.sh"
    ),
}
PROGRAMS = frozenset({"script", "notebook"})
JOB_FILES = frozenset({"job file", "package"})
JOBS = PROGRAMS | JOB_FILES | {"module"}
"""The places whose code runs in a task's own process."""
PYTHON_EXECUTABLES = frozenset({"Python executable", "absolute Python executable"})
PYTHON = JOBS | PYTHON_EXECUTABLES
SHELL = frozenset({"shell executable", "absolute shell executable"})

LOCAL_RUNNERS = ("inline", "local")
RUNNERS = (*LOCAL_RUNNERS, "cluster", "spark")
