"""Runs commands of the current release, or of earlier releases taken from the git history.

An earlier release uses the currently installed libraries, and runs without the compiled core.
"""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from dynamo import __version__
from tests.support.paths import ROOT
from tests.support.waiting import DEADLINE_S

V0_1 = "8ca54fde"
"""The last of the four commits that were released as 0.1.0."""
V0_2 = "54a63b70"
V0_3 = "37820564"
V0_4 = "68edd358"
V0_5 = "9255173c"
V0_6 = "1f144dd9"
V0_7 = "28189826"
V0_8 = "6f5f7bf9"
V0_9 = "34fa2dca"
VERSIONS = {
    "50c592d7": "0.1.0",
    V0_1: "0.1.0",
    V0_2: "0.2.0",
    V0_3: "0.3.0",
    V0_4: "0.4.0",
    V0_5: "0.5.0",
    V0_6: "0.6.0",
    V0_7: "0.7.0",
    V0_8: "0.8.0",
    V0_9: "0.9.0",
}
"""The releases that tests run, by commit. All of them have backups and datasets."""
LATEST = list(VERSIONS)[-1]


class Release:
    """A release whose packages are in the folder `sources`."""

    def __init__(self, sources: Path, version: str) -> None:
        self.sources, self.version = sources, version
        self.examples = sources / "examples"
        self._environment = {**os.environ, "PYTHONPATH": str(sources)}

    def run(
        self, folder: Path, program: str, *arguments: object, timeout_s: float = DEADLINE_S
    ) -> subprocess.CompletedProcess:
        """Run `dynamo`, `mapreduce` or `python` in `folder`."""
        module = [] if program == "python" else ["-m", f"dynamo.cli.{program}"]
        return subprocess.run(
            [sys.executable, "-P", *module, *map(str, arguments)],
            cwd=folder,
            env=self._environment,
            capture_output=True,
            text=True,
            timeout=timeout_s,
        )


THIS = Release(ROOT, __version__)


def extract(commit: str, sources: Path) -> None:
    """Copy the release at `commit` from the git history into the new folder `sources`."""
    version = VERSIONS[commit]
    paths = ["cli", "dynamo", "mapreduce", "examples", "setup.py"]
    command = ["git", "-C", ROOT, "archive", commit, *paths]
    archive = subprocess.run(command, capture_output=True, check=True)
    (metadata := sources / f"dynamo_mapreduce-{version}.dist-info").mkdir(parents=True)
    (metadata / "METADATA").write_text(f"Name: dynamo-mapreduce\nVersion: {version}\n")
    subprocess.run(["tar", "-x", "-C", sources], input=archive.stdout, check=True)


def earlier(commit: str, folders: pytest.TempPathFactory) -> Release:
    """Extract the release at `commit`, or skip the test if the git history lacks that commit."""
    sources = folders.getbasetemp() / f"release-{commit}"
    if not sources.exists():
        try:
            extract(commit, sources)
        except (subprocess.CalledProcessError, FileNotFoundError) as error:
            pytest.skip(f"the repository's history lacks {commit}: {error}")
    return Release(sources, VERSIONS[commit])
