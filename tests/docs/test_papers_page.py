"""The functions that docs/internals/papers.md names exist, and its line counts are right."""

import ast
import re
from collections.abc import Iterable, Iterator
from pathlib import Path

import pytest

from tests.support.paths import ROOT
from tests.support.source_modules import ENGINE

PAGE = (ROOT / "docs/internals/papers.md").read_text("utf-8")
PAPERS = ("MapReduce", "Dynamo")
"""The headings of the page's two reading paths. In lower case, they are the package names."""
TOLERANCE = 0.1


def chapter(heading: str) -> str:
    return PAGE.partition(f"\n## {heading}\n")[2].partition("\n## ")[0]


def rows(paper: str) -> Iterator[tuple[Path, list[str]]]:
    """Yield the source file and the identifiers in each table row of a paper's reading path."""
    for line in chapter(paper).splitlines():
        if line.startswith("| ") and not line.startswith("| section |"):
            [(label, file, names)] = re.findall(r"\| \[(\S+)\]\(\.\./\.\./(\S+)\): (.*?) \|", line)
            assert file == f"{paper.lower()}/{label}"
            yield ROOT / file, re.findall(r"`(.+?)`", names)


def definitions(body: list[ast.stmt], prefix: str = "") -> Iterator[tuple[str, range]]:
    """Yield the name and the line range of each class, method and function in a module."""
    for node in body:
        if isinstance(node, ast.FunctionDef | ast.ClassDef):
            first = min(one.lineno for one in (node, *node.decorator_list))
            yield prefix + node.name, range(first, (node.end_lineno or first) + 1)
        if isinstance(node, ast.ClassDef):
            yield from definitions(node.body, f"{node.name}.")


def lines_on_path(paper: str) -> int:
    lines, missing = set[tuple[Path, int]](), list[str]()
    for file, names in rows(paper):
        defined = dict(definitions(ast.parse(file.read_text()).body)) if file.exists() else {}
        missing += [f"{file.relative_to(ROOT)}: {name}" for name in names if name not in defined]
        lines |= {(file, number) for name in names for number in defined.get(name, ())}
    assert missing == []
    return len(lines)


def lines_in(files: Iterable[Path]) -> int:
    return sum(file.read_text().count("\n") for file in files)


def stated(text: str, before: str) -> int:
    [number] = re.findall(rf"{before} about ([\d,]*\d)", " ".join(text.split()))
    return int(number.replace(",", ""))


@pytest.mark.slow
@pytest.mark.parametrize("paper", PAPERS)
def test_reading_path_names_existing_code_with_the_stated_line_count(paper: str) -> None:
    assert stated(chapter(paper), "path has") == pytest.approx(lines_on_path(paper), rel=TOLERANCE)


@pytest.mark.slow
def test_stated_line_counts_of_the_listed_files_and_the_engine_are_right() -> None:
    files = {file for file, _ in rows("MapReduce")}
    assert stated(PAGE, "path have") == pytest.approx(lines_in(files), rel=TOLERANCE)
    places = [ROOT / layer.replace(".", "/") for layer in ENGINE]
    engine = [file for place in places for file in place.rglob("*.py")]
    engine += [place.with_suffix(".py") for place in places if not place.is_dir()]
    assert stated(PAGE, "engine has") == pytest.approx(lines_in(set(engine)), rel=TOLERANCE)
