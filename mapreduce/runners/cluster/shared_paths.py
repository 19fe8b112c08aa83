"""Asks the hosts of `mapreduce cluster` whether they see a job's files as its program does."""

import contextlib
import secrets
import tempfile
from collections.abc import Iterator, Sequence
from pathlib import Path

from dynamo.system import lookup
from mapreduce.cluster.allocation.rendezvous import SILENCE_S, Rendezvous, version_of
from mapreduce.cluster.launch.processes import wait_for
from mapreduce.data.inputs.local_files import LocalSource
from mapreduce.data.inputs.naming import split_glob
from mapreduce.engine.plan.specs import JobSpec
from mapreduce.errors import InputMissing, JobError

_FILE = "file://"
_shared: set[Path] = set()
"""Inputs and folders that all hosts are known to see."""

_View = dict[Path, str | None]
"""The version of each path as one host sees it, or None if the path is missing there."""


def check(meeting: Rendezvous, spec: JobSpec) -> list[str]:
    """Raise `JobError` unless all hosts see the job's folders.

    Return warnings about inputs that differ between hosts. Only the first file of each input
    is compared.
    """
    if len(meeting.names("hosts")) == 1:
        return []

    def is_unknown(path: Path) -> bool:
        return path not in _shared and meeting.folder not in path.parents

    roots = {_root(source.path): source.path for source in spec.inputs if source.folder}
    inputs = {root: path for root, path in roots.items() if is_unknown(root)}
    files = list(filter(None, map(_first_file, inputs.values())))
    needed = {Path.cwd(): f"the current folder {Path.cwd()}"}
    needed |= {root: f"the input {path}" for root, path in inputs.items()}
    with _marked(spec.output) as marker:
        needed = {path: what for path, what in (needed | marker).items() if is_unknown(path)}
        views = _ask(meeting, [*needed, *files]) if needed else []
    for host, view in views:
        if missing := [what for path, what in needed.items() if view[path] is None]:
            raise JobError(
                f"{host} does not see {missing[0]}: use a disk that all hosts share, or run this "
                'job here with runner="local"'
            )
    _shared.update(needed)
    return _copy_warnings(files, views)


def _copy_warnings(files: Sequence[Path], views: Sequence[tuple[str, _View]]) -> list[str]:
    """Return a warning for only the first file that differs between hosts; thousands may."""
    for file in files:
        own = version_of(file)
        if hosts := dict.fromkeys(host for host, view in views if view[file] != own):
            return [
                f"the input {file} is missing or has another size or time on {', '.join(hosts)}, "
                "so only the other hosts can run the tasks that read it: read it from a shared "
                "disk, or copy it to all hosts with its time (cp -p, sbcast --preserve)"
            ]
    return []


def _root(path: str) -> Path:
    return Path(split_glob(path, lookup.lexists)[0]).absolute()


def _first_file(path: str) -> Path | None:
    try:
        return next((Path(file.path).absolute() for file in LocalSource().find(path, 1)), None)
    except InputMissing:  # an empty table
        return None


@contextlib.contextmanager
def _marked(output: str) -> Iterator[dict[Path, str]]:
    """Create a marker file at a local output, and yield `{marker path: description}`.

    Hosts look for the marker because a folder such as /tmp exists everywhere without being
    shared.
    """
    if not output.startswith(_FILE):
        yield {}
        return
    folder = Path(output.removeprefix(_FILE))
    above = next(path for path in (folder, *folder.parents) if lookup.exists(path))
    with tempfile.NamedTemporaryFile(dir=above, prefix=".marker-") as marker:
        yield {Path(marker.name): f"the output {folder}"}


def _ask(meeting: Rendezvous, paths: Sequence[Path]) -> list[tuple[str, _View]]:
    """Ask every member for the versions of `paths`, and return `(host, versions)` pairs."""
    question = secrets.token_hex(8)
    answers = [f"{question}-{rank}" for rank in range(len(meeting.names("hosts")))]
    meeting.post("questions", question, list(map(str, paths)))
    try:
        if not wait_for(lambda: set(answers) <= set(meeting.names("answers")), SILENCE_S):
            raise JobError(f"not all hosts have answered in {meeting.folder} in {SILENCE_S:.0f} s")
        return [
            (meeting.read("hosts", rank), dict(zip(paths, meeting.read("answers", name))))
            for rank, name in enumerate(answers)
        ]
    finally:
        meeting.remove("questions", question)
        for name in answers:
            meeting.remove("answers", name)
