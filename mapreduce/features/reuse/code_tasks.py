"""The tasks that fingerprint a job's code, and look at what its cached tasks depended on.

Only a process that runs the job's tasks has the code, the libraries and the Python that they use.
"""

import os
from collections.abc import Mapping, Set
from pathlib import Path

from msgspec.structs import replace

from mapreduce.engine.plan.specs import JobSpec
from mapreduce.engine.usercode.file_use import files
from mapreduce.engine.usercode.fingerprints import changes, loaded_libraries, steps
from mapreduce.engine.usercode.fingerprints.prints import (
    SIDE_FILE,
    VARIABLE,
    CodePrint,
    Reads,
    StepPrints,
    checksum,
)
from mapreduce.engine.usercode.isolation.working_folder import current_folder
from mapreduce.engine.usercode.secrets import MASK, masked_ours
from mapreduce.engine.usercode.shipping.loading import Program
from mapreduce.engine.usercode.shipping.sidefiles import SideFiles
from mapreduce.features.outcomes import FullResult
from mapreduce.features.reuse.messages import LookTask


def look(spec: JobSpec, side_files: SideFiles, scratch: Path, task: LookTask) -> FullResult:
    """Answer a task's query. Call this while the job's code is loaded."""
    query = task.query
    digests = {}
    data_digests = {}
    for name, code in steps.of_definitions(spec, query.definitions, side_files.find).items():
        paths = [path for path in (*code.files, *code.named) if not _is_copy(path, scratch)]
        is_known = not code.never and not changes.first_change(paths, (), task.began_ns)
        named = _masked_names(code, spec, scratch)
        digests[name] = CodePrint(code.ingredients | named).digest[:32] if is_known else ""
        data = {key: value for key, value in code.ingredients.items() if key.startswith(VARIABLE)}
        data |= {path: version for path, version in named.items() if not files.has_py_suffix(path)}
        if data:
            digest = CodePrint(data).digest[:32]
            data_digests[name] = digest if is_known else files.unknown_version()
    changed = ""
    if query.fingerprinted is not None:
        findable = (path for path in query.fingerprinted if MASK not in path)
        changed = changes.first_change(findable, spec.depends_on, task.began_ns)
    side_paths = {side.path for side in spec.files if not side.digest}
    reads = Reads(
        files={path: _versions(path, side_paths) for path in query.files},
        libraries=loaded_libraries.installed_versions(query.libraries),
        definitions=digests,
        definition_data=data_digests,
        changed=masked_ours(changed, spec.env),
    )
    return FullResult(reads=reads)


def _versions(path: str, side_paths: Set[str]) -> str:
    # A cached task may have recorded either the stamp or the version.
    versions = f"{files.stamp(path)} {files.version(path)}"
    is_side_file = bool(side_paths) and os.path.realpath(path) in side_paths
    return f"{versions} {SIDE_FILE}" if is_side_file else versions


def run(
    spec: JobSpec, program: Program, side_files: SideFiles, scratch: Path, missed: Mapping[str, str]
) -> FullResult:
    """Return a result with the code fingerprints of all steps. See `steps.of_program`."""

    def without_copies(code: CodePrint) -> CodePrint:
        """Mask secrets, and drop the run's scratch copies of modules, which nobody edits."""
        own = tuple(file for file in code.files if not _is_copy(file, scratch))
        named = _masked_names(code, spec, scratch)
        mentions = {
            key: tuple(masked_ours(path, spec.env) for path in paths if not _is_copy(path, scratch))
            for key, paths in code.mentions.items()
        }
        never = masked_ours(code.never, spec.env)
        return replace(code, files=own, named=named, mentions=mentions, never=never)

    variables = tuple(sorted(map(checksum, os.environ)))
    folder = masked_ours(current_folder(), spec.env)
    folder = folder if files.is_printable(folder) else ""
    prints = (
        StepPrints(
            {n: without_copies(code) for n, code in step.maps.items()},
            without_copies(step.reduce),
            variables,
            folder,
            step.loadable,
        )
        for step in steps.of_program(spec, program, side_files.find, missed)
    )
    return FullResult(code_prints=tuple(prints))


def _masked_names(code: CodePrint, spec: JobSpec, scratch: Path) -> dict[str, str]:
    named: dict[str, str] = {}
    for path, version in code.named.items():
        if not _is_copy(path, scratch):
            shown = masked_ours(path, spec.env)
            named[shown] = named.get(shown, "") + version
    return named


def _is_copy(path: str, scratch: Path) -> bool:
    return Path(path).is_relative_to(scratch)
