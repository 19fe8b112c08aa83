"""Run the examples of docs/origins/vessels.md on a real cluster."""

import re
from collections.abc import Iterator
from pathlib import Path

import pytest
from click.testing import CliRunner

from dynamo.cli.dynamo import main as dynamo_main
from dynamo.cli.mapreduce import main as mapreduce_main
from dynamo.config import ClusterConfig
from tests.cli.conftest import Call, done, with_hamlet
from tests.cli.pages import assert_prints, blocks, commands
from tests.support.paths import ROOT

PAGE = (ROOT / "docs/origins/vessels.md").read_text("utf-8")
COMMANDS = {"mapreduce": mapreduce_main, "dynamo": dynamo_main}


@pytest.fixture
def config(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ClusterConfig]:
    """Start a cluster with default timeouts, because the page shows the heartbeat limit."""
    yield from with_hamlet(tmp_path_factory.mktemp("cluster"), nodes=3, patient=False)


@pytest.mark.long
def test_commands_of_the_vessels_page_print_the_documented_output(
    config: ClusterConfig, mapreduce: Call, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "docs").symlink_to(ROOT / "docs")
    monkeypatch.chdir(tmp_path)
    for language, text in blocks(PAGE):
        if source := re.match(r"# (\w+\.py)\n", text):
            (tmp_path / source[1]).write_text(text)
        elif language == "console":
            for (program, *arguments), expected in commands(text):
                assert_prints(done(CliRunner().invoke(COMMANDS[program], arguments)), expected)
    lines = (tmp_path / "halves.tsv").read_text().splitlines()
    words = [line.split("\t")[0] for line in lines]
    assert words == sorted(words) and {"a", "the"} <= set(words)
    first = done(CliRunner().invoke(dynamo_main, ["get", "/out/halves/part-00000"])).stdout
    assert first.splitlines() == [line for line in lines if line < "n"]
