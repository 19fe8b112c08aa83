"""The commands and programs in README.md and the first two guides work as written."""

import doctest
import re
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from dynamo.cli import dynamo, mapreduce
from dynamo.config import load
from examples.demo import Shell
from mapreduce.cluster.launch.cluster_processes import ClusterProcesses
from mapreduce.cluster.launch.ports import free_ports
from tests.cli.pages import blocks
from tests.examples.running import EXAMPLES, run_on_cluster
from tests.support.checkout import copy_sources
from tests.support.waiting import wait_until

ROOT = EXAMPLES.parent
SETUP_COMMANDS = ("make ", ". .venv/", "pip install ")
READ_ONLY_COMMANDS = ("dynamo explain ", "dynamo ls ", "grep -l ")
"""Read-only commands, which are repeated until the cluster shows the documented output."""


def steps(page: str) -> Iterator[tuple[str, str]]:
    """Yield a page's commands and programs as shell commands, with their documented output.

    A program that begins with a file name in a comment is saved to that file. Any other program
    continues the previous program.
    """
    session = ""
    for language, text in blocks(page):
        if language == "console":
            yield from re.findall(r"(?m)^\$ (.*)\n((?:[^$].*\n)*)", text)
        elif name := re.match(r"# (\w+\.py)\n", text):
            yield f"cat > {name[1]} <<'END'\n{text}END", ""
        else:
            session += text
            yield f"cat > session.py <<'END'\n{session}END\npython session.py", ""


def is_as_shown(printed: str, shown: str) -> bool:
    """Return whether the output matches the page. Durations and "..." match any text."""
    expected = re.sub(r"\d+\.\d+ s\b", "...", shown.strip() or "...")
    return doctest.OutputChecker().check_output(expected, printed.strip(), doctest.ELLIPSIS)


@pytest.fixture
def folder(tmp_path: Path) -> Iterator[Path]:
    yield tmp_path
    for path in [*tmp_path.glob("cluster.ini"), *tmp_path.glob("var/*/cluster.ini")]:
        ClusterProcesses(load(path)).down(lambda line: None)


@pytest.fixture
def checkout(folder: Path) -> Path:
    """Return a copy of the repository whose cluster.ini uses free ports."""
    copy_sources(folder)
    ini = folder / "cluster.ini"
    ini.write_text(re.sub(r"(?m):7\d{3}$", lambda _: f":{free_ports(1)[0]}", ini.read_text()))
    return folder


def without_a_checkout(parent: Path) -> Shell:
    """Return a shell in a new folder that contains only book.txt."""
    folder = Path(tempfile.mkdtemp(dir=parent))
    (folder / "book.txt").write_text("to be or not to be\n")
    return Shell(folder)


def run_page(page: str, checkout: Path) -> Path:
    """Run a page's commands and programs, and return the folder in which the last one ran."""
    shell, preamble = Shell(checkout), "exec 2>&1\n"
    for command, shown in steps((ROOT / page).read_text()):
        if command.startswith(("export ", "unset ")):
            preamble += f"{command}\n"
        elif command.startswith("pip install PATH-OR-URL"):
            shell = without_a_checkout(checkout / "var")
        elif command.startswith(READ_ONLY_COMMANDS):
            script = f"{preamble}{command}\ntrue"  # grep may find nothing yet
            wait_until(lambda: is_as_shown(shell.run(script), shown), command)  # noqa: B023
        elif not command.startswith(SETUP_COMMANDS):
            printed = shell.run(preamble + command)
            assert is_as_shown(printed, shown), f"$ {command}\n{printed}"
    return shell.folder


@pytest.mark.slow
def test_the_readme_works_from_top_to_bottom(checkout: Path) -> None:
    assert list(run_page("README.md", checkout).glob("book/part-*"))


@pytest.mark.long
def test_readme_commands_work_twice_in_the_same_checkout(checkout: Path) -> None:
    run_page("README.md", checkout)
    assert list(run_page("README.md", checkout).glob("book/part-*"))


@pytest.mark.long
def test_getting_started_works_from_top_to_bottom(checkout: Path) -> None:
    assert list(run_page("docs/guides/getting-started.md", checkout).glob("fetched/part-*"))


@pytest.mark.long
def test_how_it_works_prints_what_it_shows(checkout: Path) -> None:
    run_page("docs/guides/how-it-works.md", checkout)
    assert not (checkout / "var/ideas").exists()


def test_the_readme_shows_the_classes_that_it_runs() -> None:
    [shown] = [text for _, text in blocks((ROOT / "README.md").read_text()) if "MyMapper" in text]
    assert re.sub(r"  # .*", "", shown) in (EXAMPLES / "wordcount.py").read_text()


@pytest.mark.slow
@pytest.mark.long
def test_examples_in_the_top_level_help_work_in_a_checkout(folder: Path) -> None:
    for name in ("README.md", "LICENSE", "docs"):
        (folder / name).symlink_to(ROOT / name)
    helps = f"{dynamo.main.help}\n{mapreduce.main.help}"
    printed = run_on_cluster(re.findall(r"(?m)^ +((?:dynamo|mapreduce) .*)$", helps), folder)
    assert any("succeeded" in line for line in printed)
    assert list(folder.glob("out/part-*"))
