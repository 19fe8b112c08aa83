"""The commands of docs/guides/reuse.md print what the page says."""

import doctest
import shutil
from pathlib import Path

import pytest
from click.testing import CliRunner

from dynamo.cli.mapreduce import main
from tests.cli.pages import blocks, commands
from tests.support.paths import ROOT


@pytest.mark.slow
def test_reuse_guide_commands_print_the_documented_output(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    shutil.copy(ROOT / "examples" / "wordcount.py", ".")
    Path("books").mkdir()
    for name in ("books/alice.txt", "books/hamlet.txt", "books/ulysses.txt", "emma.txt"):
        Path(name).write_text("to be or not to be\n" * 6000)
    page = (ROOT / "docs/guides/reuse.md").read_text("utf-8")
    [(_, block)] = blocks(page.partition("## On a cluster")[0])
    for (command, *arguments), expected in commands(block):
        if command == "cp":
            shutil.copy(*arguments)
            continue
        printed = CliRunner().invoke(main, arguments).output
        assert doctest.OutputChecker().check_output(expected, printed, doctest.ELLIPSIS), printed
