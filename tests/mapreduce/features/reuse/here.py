"""Run job files locally with `mapreduce run`, for the reuse tests."""

import json
import tempfile
from collections.abc import Sequence
from pathlib import Path

from click.testing import CliRunner

from dynamo.cli.mapreduce import main
from tests.mapreduce.features.reuse.rows import Failed, RunResult


class LocalPlace:
    def __init__(self, *flags: str) -> None:
        self._flags = flags

    def run(self, source: Path, inputs: Path, flags: Sequence[str]) -> RunResult:
        output = Path(tempfile.mkdtemp(prefix="out-", dir=source.parent))
        arguments = ["run", str(source), str(inputs), "-o", str(output), *self._flags, *flags]
        result = CliRunner().invoke(main, arguments)
        if result.exit_code:
            notes = getattr(result.exception, "__notes__", ())
            raise Failed("\n".join([result.output, repr(result.exception), *notes]))
        return read(output)


def read(output: Path) -> RunResult:
    paths = (path for path in output.rglob("*") if path.is_file())
    files = {str(path.relative_to(output)): path.read_bytes() for path in paths}
    return RunResult(json.loads(files.pop("_SUCCESS")), files)
