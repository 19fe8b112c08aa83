"""What tasks receive if they run beside their program, apart from its variables.

They receive its arguments and the sources of its modules, and send it their log records. All this
may contain secrets, so it passes through private files instead of the job's spec or code.
"""

import contextlib
import hashlib
import pickle
import sys
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import NamedTuple

from msgspec.structs import replace

from mapreduce.engine.plan.specs import JobSpec
from mapreduce.engine.usercode import program_arguments
from mapreduce.engine.usercode.own_modules import log_records, private_files
from mapreduce.engine.usercode.own_modules.repeated_imports import RepeatedImports, Source


class Beside(NamedTuple):
    """The content of the private file."""

    arguments: list[str]
    modules: dict[str, Source | None]
    """The user's modules that the program has imported, with their sources if these are known."""
    logs: log_records.Destination | None


entered_path = ""
"""The private file of the job whose code this process has loaded."""


@contextlib.contextmanager
def offered(spec: JobSpec, *, is_inline: bool) -> Iterator[tuple[JobSpec, Callable[[], None]]]:
    """Yield the spec that names the file, and a function that logs the tasks' latest records.

    Raises:
        JobError: The job uses a module whose imported source is lost.
    """
    modules = {}
    used = spec.code.compared
    if used.modules and (used.locations or not is_inline):
        from mapreduce.engine.usercode.own_modules import edits  # slow to import

        modules = edits.imported_sources(used.modules, spec.modules)
    with private_files.opened() as (file, path), contextlib.ExitStack() as ending:
        logs = log_records.Receiver()
        destination = None if is_inline else ending.enter_context(logs.listening())
        pickle.dump(Beside([*sys.argv], modules, destination), file)
        file.flush()
        digest = hashlib.sha256(ascii(sys.argv[1:]).encode()).hexdigest()[:16]
        yield replace(spec, code=replace(spec.code, beside=path, arguments=digest)), logs.receive


@contextlib.contextmanager
def entered(path: str) -> Iterator[log_records.Destination | None]:
    """Apply the program's arguments and sources during the block, and yield where logs go."""
    global entered_path
    if not path:
        yield None
        return
    beside: Beside = pickle.loads(Path(path).read_bytes())
    outer, entered_path = entered_path, path
    try:
        with program_arguments.applied(beside.arguments), RepeatedImports(beside.modules):
            yield beside.logs
    finally:
        entered_path = outer
