"""The examples of earlier releases write the same output with this release as with their own."""

import re
from pathlib import Path

import pyarrow.parquet
import pytest

from tests.examples.sample_inputs import FILES
from tests.integration import releases
from tests.support.lengths import first

pytestmark = pytest.mark.slow

INPUTS = FILES | {
    "day.csv": "day,shop,cents\n2024-05-01,north,250\n2024-05-02,south,40\n",
    "texts.tsv": "one\tcall me by my name said he\ntwo\tcall me by my name said he\n",
}
PROGRAMS = {"daily_sales.py": "out-sales day.csv", "near_duplicates.py": "texts.tsv out-texts"}
COMMANDS_IN_ONE_PROCESS = """
import shlex, sys
from dynamo.cli.mapreduce import main
for number, command in enumerate(sys.argv[1:]):
    words = shlex.split(command)
    words[words.index("-o") + 1] = f"out-{number}"
    assert not main(["run", *words, "--runner", "inline"], standalone_mode=False), command
"""


def outputs(release: releases.Release, folder: Path, examples: Path) -> dict[str, list[str]]:
    """Run all examples with a release, and return each output's sorted lines or rows."""
    for name, text in INPUTS.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)
    (folder / "examples").symlink_to(examples)
    texts = "".join(path.read_text() for path in sorted(examples.glob("*.py")))
    commands = re.findall(r"mapreduce run (examples/[^`\n]+)", texts)
    programs = [
        [examples / name, *words.split()]
        for name, words in PROGRAMS.items()
        if (examples / name).exists()
    ]
    for arguments in (["-c", COMMANDS_IN_ONE_PROCESS, *commands], *programs):
        ended = release.run(folder, "python", *arguments)
        assert not ended.returncode, ended.stderr
    written = {
        output.name: sorted(line for part in output.rglob("part-*") for line in lines_of(part))
        for output in folder.glob("out-*")
    }
    assert len(written) == len(commands) + len(programs) > 15 and all(written.values())
    return written


def lines_of(part: Path) -> list[str]:
    if part.suffix == ".parquet":
        return list(map(repr, pyarrow.parquet.read_table(part).to_pylist()))
    return part.read_text().splitlines()


@pytest.mark.guarantee("examples of the last release")
@pytest.mark.parametrize("commit", first(reversed(releases.VERSIONS), in_ci=1))
def test_examples_of_an_earlier_release_write_the_same_output(commit, tmp_path, tmp_path_factory):
    old = releases.earlier(commit, tmp_path_factory)
    expected = outputs(old, tmp_path / "old", old.examples)
    assert outputs(releases.THIS, tmp_path / "new", old.examples) == expected


@pytest.mark.long
@pytest.mark.parametrize("commit", releases.VERSIONS)
def test_the_examples_that_need_photos_or_a_model_can_be_imported(
    commit, tmp_path, tmp_path_factory
):
    (tmp_path / "examples").symlink_to(releases.earlier(commit, tmp_path_factory).examples)
    files = [*tmp_path.glob("examples/faces/[!_]*.py"), *tmp_path.glob("examples/emb*/[!_]*.py")]
    files.remove(tmp_path / "examples/faces/experiment.py")  # this file imports private modules
    modules = ", ".join(f"examples.{file.parent.name}.{file.stem}" for file in files)
    program = f"import sys; sys.path.insert(0, '.'); import {modules}"
    ended = releases.THIS.run(tmp_path, "python", "-c", program)
    assert not ended.returncode, ended.stderr
