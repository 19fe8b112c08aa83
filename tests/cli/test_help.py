"""The top-level --help output of both commands."""

import re

import click
import pytest
from click.testing import CliRunner

from dynamo.cli import dynamo, mapreduce


@pytest.mark.parametrize(
    ("program", "everyday"),
    [
        (dynamo.main, {"put", "get", "ls", "delete"}),
        (mapreduce.main, {"run", "submit", "new_job", "run_job", "status", "kill_job"}),
    ],
)
def test_help_groups_commands_in_short_sections_with_common_commands_first(
    program: click.Group, everyday: set[str]
) -> None:
    text = CliRunner().invoke(program, ["--help"]).stdout
    _, *sections = text.partition("Options:")[2].split("\n\n")
    names = [re.findall(r"(?m)^  (\S+)", section) for section in sections]
    assert [name for section in names for name in section] == list(program.commands)
    assert everyday <= set(names[0])
    assert max(map(len, names)) <= 10
