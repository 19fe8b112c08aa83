"""The task that takes the fingerprints of a job's code, for reuse.

Only a process that runs the job's tasks has the code, the libraries and the Python that they use.
"""

from collections.abc import Iterable, Mapping
from pathlib import Path

from msgspec.structs import replace

from mapreduce.engine.plan.specs import JobSpec
from mapreduce.engine.usercode.shipping.loading import Program
from mapreduce.engine.usercode.shipping.sidefiles import SideFiles
from mapreduce.features.environments.masking import masked_ours
from mapreduce.features.outcomes import CodePrint, FullResult, Reads, StepPrints
from mapreduce.features.reuse.code import files, steps


def look_at(paths: Iterable[str]) -> FullResult:
    """Return each file's stamp and version, since a cached task may have recorded either."""
    both = {path: f"{files.stamp(path)} {files.version(path)}" for path in paths}
    return FullResult(reads=Reads(both))


def run(
    spec: JobSpec, program: Program, side_files: SideFiles, scratch: Path, missed: Mapping[str, str]
) -> FullResult:
    """Return a result with the code fingerprints of all steps. See `steps.of_program`."""

    def without_copies(code: CodePrint) -> CodePrint:
        """Mask secrets, and drop the run's scratch copies of modules, which nobody edits."""
        own = tuple(file for file in code.files if not Path(file).is_relative_to(scratch))
        named: dict[str, str] = {}
        for path, version in code.named.items():
            if not Path(path).is_relative_to(scratch):
                shown = masked_ours(path, spec.env)
                named[shown] = named.get(shown, "") + version
        return replace(code, files=own, named=named, never=masked_ours(code.never, spec.env))

    prints = (
        StepPrints(
            {n: without_copies(code) for n, code in step.maps.items()}, without_copies(step.reduce)
        )
        for step in steps.of_program(spec, program, side_files.find, missed)
    )
    return FullResult(code_prints=tuple(prints))
