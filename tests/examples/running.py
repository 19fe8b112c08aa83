"""Helpers that run the examples in the same way as `mapreduce run`."""

import functools
import json
import os
import re
import subprocess
import sys
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Any, NamedTuple

import msgspec

from dynamo.cli.jobs.job_description import describe
from mapreduce.cluster.launch.cluster_processes import ClusterProcesses
from mapreduce.cluster.launch.loopback import write_config
from mapreduce.runners.local import inline
from mapreduce.runners.local import runner as local
from tests.support.paths import ROOT

EXAMPLES = ROOT / "examples"
RUNNERS: dict[str, Callable[..., Any]] = {
    "inline": inline.run,
    "local": functools.partial(local.run, processes=2),
}


class ExampleResult(NamedTuple):
    """The result of an example. `parts` contains the text of each main output file."""

    parts: list[str]
    folder: Path
    counters: dict[str, int]

    @property
    def lines(self) -> list[str]:
        return [line for part in self.parts for line in part.split("\n")[:-1]]

    @property
    def pairs(self) -> dict[str, str]:
        """The output lines as a dict, split at the first tab. Keys must be unique."""
        return only_once(line.partition("\t")[::2] for line in self.lines)

    @property
    def values(self) -> list[Any]:
        """The output lines, parsed as JSON."""
        return [json.loads(line) for line in self.lines]

    def rows(self, header: str) -> list[list[str]]:
        """Return the rows of unquoted CSV output. Each file must begin with `header`."""
        assert all(part.startswith(header + "\n") for part in self.parts)
        return [line.split(",") for line in self.lines if line != header]

    def named(self, name: str) -> list[str]:
        """Return the lines of all files of a named output."""
        files = sorted(self.folder.glob(f"{name}-*"))
        return [line for file in files for line in file.read_text().split("\n")[:-1]]


def run(
    example: str,
    *inputs: Path | str,
    output: Path,
    runner: str = "inline",
    split_bytes: int = 1000,
    **options: Any,
) -> ExampleResult:
    """Run an example with small splits, so that it has many map tasks.

    `options` are the options of `dynamo.cli.jobs.job_options.JobCommand`. Among them, `params`
    corresponds to --set.
    """
    spec, code = describe(
        example, EXAMPLES / f"{example}.py", tuple(map(str, inputs)), str(output), **options
    )
    result = RUNNERS[runner](msgspec.structs.replace(spec, split_bytes=split_bytes), code)
    parts = [(output / name).read_text() for name in result.parts]
    return ExampleResult(parts, output, result.counters)


def commands_of(page: str) -> list[str]:
    """Return the command lines in a page's console blocks."""
    return [
        line
        for block in re.findall(r"^```console\n(.*?)^```$", page, re.DOTALL | re.MULTILINE)
        for line in re.findall(r"^\$ (.*)$", block.replace("\\\n", " "), re.MULTILINE)
    ]


def run_on_cluster(commands: Iterable[str], folder: Path) -> list[str]:
    """Run shell commands in a folder with the examples and a cluster.ini.

    Returns the printed lines. Any servers that the commands started are stopped.
    """
    (folder / "examples").symlink_to(EXAMPLES)
    config = write_config(folder, workers=2, slots=2)
    path = f"{Path(sys.executable).parent}:{os.environ['PATH']}"
    environment = {**os.environ, "PYTHONPATH": str(EXAMPLES.parent), "PATH": path}
    try:
        done = subprocess.run(
            ["bash", "-euo", "pipefail", "-c", "\n".join(commands)],
            cwd=folder, env=environment, capture_output=True, text=True,
        )  # fmt: skip
    finally:
        ClusterProcesses(config).down(lambda line: None)
    assert done.returncode == 0, done.stderr
    return done.stdout.splitlines()


def only_once(pairs: Any) -> dict[Any, Any]:
    found = list(pairs)
    assert len(dict(found)) == len(found)
    return dict(found)
