"""`mapreduce examples`, and the copies of the examples and the manual in the package."""

import os
import re
from pathlib import Path

import pytest
from click.testing import CliRunner, Result

from dynamo.cli.jobs.examples import MANUAL
from dynamo.cli.mapreduce import main
from dynamo.config import load
from tests.cli.conftest import failed
from tests.support.paths import ROOT

EXAMPLES = ROOT / "examples"


def call(*arguments: str) -> Result:
    return CliRunner().invoke(main, ["examples", *arguments])


def test_examples_command_lists_every_example() -> None:
    listed = call().stdout.partition("\n\n")[0].splitlines()
    jobs = {path.stem for path in EXAMPLES.glob("*.py")} - {"__init__"}
    assert {line.split()[0] for line in listed} == {*jobs, "cluster.ini"}
    assert "wordcount              Counts words." in listed
    assert all(line.endswith(".") for line in listed)  # each description is a whole sentence


def test_a_printed_example_runs(tmp_path: Path) -> None:
    job, book, output = (str(tmp_path / name) for name in ("wc.py", "book.txt", "out"))
    Path(job).write_text(call("wordcount").stdout)
    Path(book).write_text("to be or not to be\n")
    arguments = ["run", job, book, "-o", output, "--runner", "inline"]
    assert CliRunner().invoke(main, arguments).exit_code == 0
    assert Path(output, "part-00000").read_text() == "be\t2\nnot\t1\nor\t1\nto\t2\n"


def test_the_printed_configuration_is_valid(tmp_path: Path) -> None:
    path = tmp_path / "cluster.ini"
    path.write_text(call("cluster.ini").stdout)
    assert len(load(path).nodes) == 3


@pytest.mark.parametrize(
    ("name", "advice"),
    [("wordcuont", "did you mean wordcount"), ("zzz", "`mapreduce examples` lists all")],
)
def test_unknown_example_name_is_refused_with_a_suggestion(name: str, advice: str) -> None:
    result = call(name)
    failed(result, 2, f"no example is named '{name}'")
    assert advice in result.stderr


def test_links_in_the_manual_lead_to_files_of_the_package() -> None:
    assert call("--docs").stdout == f"{MANUAL}\n"
    # Skip the benchmark pages and papers.md, which link to source files in a checkout.
    pages = [path for path in _pages(MANUAL) if path.parent.name != "benchmarks"]
    pages.remove(MANUAL / "docs/internals/papers.md")
    assert MANUAL / "docs/guides/jobs.md" in pages
    links = {
        # Without normpath, .. would lead from the linked folder into the checkout.
        (page, os.path.normpath(page.parent / target))
        for page in pages
        for target in re.findall(r"\]\(([^)#:\s]+)(?:#[^)\s]*)?\)", page.read_text("utf-8"))
    }
    assert len(links) > 100
    assert [link for link in links if not os.path.exists(link[1])] == []  # noqa: PTH110


def _pages(folder: Path) -> list[Path]:
    """Return all Markdown files below a folder. Unlike Path.rglob, follow symbolic links."""
    return [
        Path(parent, name)
        for parent, _, names in os.walk(folder, followlinks=True)
        for name in names
        if name.endswith(".md")
    ]
