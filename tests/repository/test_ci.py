"""`.ci/run`, with a `make` that only prints its arguments and an installation that does nothing."""

import os
import re
import subprocess

import pytest

from tests.support.paths import ROOT


@pytest.fixture
def run(tmp_path):
    (tmp_path / ".ci").mkdir()
    (tmp_path / ".ci/run").symlink_to(ROOT / ".ci/run")
    (tmp_path / ".ci/install").touch()
    (tmp_path / "make").write_text('#!/bin/sh\necho make "$@"\n[ "$1" != "$FAILING" ]')
    (tmp_path / "make").chmod(0o755)

    def run(*arguments, **variables):
        env = {"PATH": f"{tmp_path}:{os.environ['PATH']}", **variables}
        command = ["bash", tmp_path / ".ci/run", *arguments]
        return subprocess.run(command, env=env, capture_output=True, text=True)

    return run


def made(ended):
    return re.findall(r"^make (?!install$)(.*)", ended.stdout, re.MULTILINE)


def test_the_parts_of_the_workflow_are_the_whole_run_and_the_long_tests(run):
    (matrix,) = re.findall(r" part: .*", (ROOT / ".github/workflows/ci.yml").read_text())
    of_parts = [one for part in re.findall(r'"(\w+)"', matrix) for one in made(run(part))]
    assert of_parts == ["test-long", *made(run())]


def test_a_run_over_the_budget_says_so_and_passes(run):
    assert "budget" not in run().stdout
    late = run(SECONDS="3001")  # bash's clock starts there
    assert late.returncode == 0 and "over the budget" in late.stdout


@pytest.mark.parametrize(("target", "stage"), [("install", "installation"), ("lint", "lint")])
def test_a_failure_ends_the_run_with_the_times_so_far(run, target, stage):
    ended = run(FAILING=target)
    assert ended.returncode and re.search(rf"\d s  {stage}: FAILED\n +\d+ s  in all", ended.stdout)


def test_an_unknown_part_starts_nothing(run):
    ended = run("quik")
    assert (ended.returncode, ended.stdout) == (2, "") and "quick" in ended.stderr
