"""The first help that a newcomer reads."""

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
def test_each_command_is_in_one_short_section_and_everyday_ones_come_first(
    program: click.Group, everyday: set[str]
) -> None:
    text = CliRunner().invoke(program, ["--help"]).stdout
    _, *sections = text.partition("Options:")[2].split("\n\n")
    names = [re.findall(r"(?m)^  (\S+)", section) for section in sections]
    assert [name for section in names for name in section] == list(program.commands)
    assert everyday <= set(names[0])
    assert max(map(len, names)) <= 10
