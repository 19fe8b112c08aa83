"""Tests that skips print their reasons, and that `--strict-skips` fails avoidable skips."""

import os
import subprocess
import sys

import pytest

from tests.support.paths import ROOT

TESTS = """
import pytest

@pytest.fixture
def anvil():
    pytest.skip("needs an anvil")

def test_fixture(anvil): ...

@pytest.mark.skipif(True, reason="needs a hammer")
def test_mark(): ...

def test_body():
    pytest.skip("needs tongs")

def test_core():
    pytest.skip("needs the compiled core: make core")

def test_unavoidable():
    pytest.skip("does not apply: the iron is cold")

@pytest.mark.xfail
def test_expected_failure():
    assert False
"""
MODULE = "import pytest; pytest.importorskip('no_such_forge', reason='needs a forge')"
MISSING = ("needs an anvil", "needs a hammer", "needs tongs", "needs a forge")


def run_pytest(folder, *options):
    """Run the sample tests in TESTS and MODULE with the project's pytest settings."""
    (folder / "test_each.py").write_text(TESTS)
    (folder / "test_module.py").write_text(MODULE)
    settings = ["-c", ROOT / "pyproject.toml", "--rootdir", folder, "--confcutdir", folder]
    return subprocess.run(
        [sys.executable, "-m", "pytest", "-p", "tests.plugins.skips", *settings, *options, folder],
        cwd=ROOT,
        env=os.environ | {"PYTEST_ADDOPTS": "--continue-on-collection-errors --color=no"},
        capture_output=True,
        text=True,
    )


@pytest.mark.slow
def test_skips_print_their_reasons(tmp_path):
    done = run_pytest(tmp_path)
    assert done.returncode == 0, done.stdout
    for reason in MISSING:
        assert reason in done.stdout


@pytest.mark.slow
def test_strict_skips_fail_unless_they_are_unavoidable(tmp_path):
    done = run_pytest(tmp_path, "--strict-skips")
    assert done.returncode == 1, done.stdout
    assert "2 failed, 1 skipped, 1 xfailed, 3 errors" in done.stdout
    for reason in MISSING:
        assert f"forbids this skip: {reason}" in done.stdout


@pytest.mark.slow
def test_may_lack_compiled_option_allows_only_skips_for_compiled_parts(tmp_path):
    done = run_pytest(tmp_path, "--strict-skips", "--may-lack-compiled")
    assert "1 failed, 2 skipped, 1 xfailed, 3 errors" in done.stdout
