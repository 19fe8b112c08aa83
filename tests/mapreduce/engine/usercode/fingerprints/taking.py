"""Compute a job's code fingerprints in the same way as a task process."""

import contextlib
import os
import sys
import tempfile
import textwrap
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from dynamo.cli.jobs.job_description import describe
from dynamo.store import MemoryStore
from mapreduce.engine.plan.specs import JobSpec
from mapreduce.engine.usercode.fingerprints import steps
from mapreduce.engine.usercode.fingerprints.prints import StepPrints
from mapreduce.engine.usercode.isolation import randomness
from mapreduce.engine.usercode.isolation.taskcode import TaskCode
from mapreduce.engine.usercode.shipping import loading, modules, sidefiles
from mapreduce.engine.usercode.shipping.ownership import forget_modules


def write(folder: Path, files: Mapping[str, str]) -> None:
    """Write `files` into `folder`, and make scripts executable."""
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(textwrap.dedent(text))
        if text.startswith("#!"):
            (folder / name).chmod(0o755)


def of_job(spec: JobSpec, code: bytes) -> tuple[StepPrints, ...]:
    """Return the fingerprints of a job's steps, using a new run name and folder each time."""
    run = f"{spec.name}-{os.urandom(4).hex()}"
    with contextlib.ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        spec = modules.zipped(spec, folder)
        files = sidefiles.SideFiles(spec, run, "local", MemoryStore(), folder)
        stack.enter_context(sidefiles.importable(files.modules()))
        stack.enter_context(randomness.kept())
        stack.callback(forget_modules, set(sys.modules))
        loaded = TaskCode(spec, lambda: loading.load(spec, code, run), files)
        stack.callback(loaded.close)
        return steps.of_program(spec, loaded.program, files.find)


def source_fingerprints(
    folder: Path, files: Mapping[str, str], /, **options: Any
) -> tuple[StepPrints, ...]:
    """Write `files`, and return the fingerprints of the job in job.py.

    Without a job.py, the job consists of the executables in `options`.
    """
    write(folder, files)
    source = Path("job.py") if "job.py" in files else None
    with contextlib.chdir(folder):
        inputs = () if "inputs=Items" in files.get("job.py", "") else ("in",)
        return of_job(*describe("job", source, inputs, "out", **options))
