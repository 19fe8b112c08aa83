"""Run the doctests in docstrings and in docs/."""

import doctest
import importlib
import linecache
import tempfile
from pathlib import Path

import pytest

from tests.public.documented import API_MODULES
from tests.support.paths import ROOT

MODULES = [
    ".".join(path.relative_to(ROOT).with_suffix("").parts).removesuffix(".__init__")
    for package in ("dynamo", "mapreduce", "dynamo/cli")
    for path in sorted((ROOT / package).rglob("*.py"))
    if ">>> " in path.read_text()
]
DOCUMENTS = [
    path for path in sorted((ROOT / "docs").rglob("*.md")) if ">>> " in path.read_text("utf-8")
]


@pytest.mark.parametrize("name", [name for name in MODULES if name not in API_MODULES])
def test_doctests_in_docstrings_pass(name: str) -> None:
    linecache.clearcache()  # before each docstring, doctest's debugger checks all cached files
    runner = doctest.DocTestRunner(verbose=False)
    for docstring in doctest.DocTestFinder().find(importlib.import_module(name)):
        if docstring.examples:
            runner.run(docstring)
    assert runner.tries > 0
    assert runner.failures == 0


@pytest.mark.slow
@pytest.mark.parametrize("path", DOCUMENTS, ids=lambda path: path.name)
def test_doctests_in_the_manual_pass(
    path: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    result = doctest.testfile(str(path), module_relative=False, encoding="utf-8")
    assert result.attempted > 0
    assert result.failed == 0
