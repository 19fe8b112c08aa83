"""The test suite follows the layout rules in tests/README.md."""

import re

import pytest

from tests.support.paths import ROOT

TEST_MODULE_USE = re.compile(
    r"""
    tests(\.\w+)*\.test_\w+                # a dotted name, also in a string or after -m
    | from\ \.[\w.]*(?<=\.)test_\w+        # a relative import
    | from\ (tests|\.)[\w.]*\ import\ (\([^)]*|[\w, ]*)\btest_\w+
    """,
    re.VERBOSE,
)


def test_no_file_imports_a_test_module():
    uses = [
        f"{path.relative_to(ROOT)}: {use[0]}"
        for folder in ("benchmarks", "docs", "examples", "tests")
        for path in (ROOT / folder).rglob("*.py")
        for use in TEST_MODULE_USE.finditer(path.read_text("utf-8"))
    ]
    assert not uses, "move the shared code into a support module"


@pytest.mark.parametrize(
    "template",
    [
        "import tests.cli.{}",
        "from tests.cli.{} import run",
        "from tests.cli import pages, {} as other",
        "from tests.cli import (\n    pages,\n    {},\n)",
        "from .{} import run",
        "from . import {}",
        "command = [python, '-m', 'tests.cli.{}']",
    ],
)
def test_import_check_distinguishes_test_modules_from_support_modules(template):
    assert TEST_MODULE_USE.search(template.format("test_help"))
    assert not TEST_MODULE_USE.search(template.format("latest_help"))
