"""Tests `.ci/run`, using a fake `make` and a fake install script that print their arguments."""

import os
import re
import subprocess

import pytest

from tests.support.paths import ROOT


@pytest.fixture
def run(tmp_path):
    (tmp_path / ".ci").mkdir()
    (tmp_path / ".ci/run").symlink_to(ROOT / ".ci/run")
    (tmp_path / ".ci/install").write_text('echo install "$@"')
    (tmp_path / "make").write_text('#!/bin/sh\necho make "$@"\n[ "$1" != "$FAILING" ]')
    (tmp_path / "make").chmod(0o755)

    def run(*arguments, **variables):
        env = {"PATH": f"{tmp_path}:{os.environ['PATH']}", **variables}
        command = ["bash", tmp_path / ".ci/run", *arguments]
        return subprocess.run(command, env=env, capture_output=True, text=True)

    return run


def make_calls(ended):
    return re.findall(r"^make (?!install$)(.*)", ended.stdout, re.MULTILINE)


@pytest.mark.slow
def test_workflow_parts_cover_the_full_ci_run_and_the_long_tests(run):
    (matrix,) = re.findall(r" part: .*", (ROOT / ".github/workflows/ci.yml").read_text())
    of_parts = [one for part in re.findall(r'"(\w+)"', matrix) for one in make_calls(run(part))]
    assert of_parts == ["test-long", *make_calls(run())]


def test_only_the_long_part_installs_the_programs_for_long_tests(run):
    assert "install --for-long" in run("long").stdout
    assert "--for-long" not in run().stdout


def test_ci_run_over_its_time_budget_warns_but_passes(run):
    assert "budget" not in run().stdout
    late = run(SECONDS="86400")  # bash's elapsed-time counter starts at this value
    assert late.returncode == 0 and "over the budget" in late.stdout


@pytest.mark.parametrize(("target", "stage"), [("install", "installation"), ("lint", "lint")])
def test_failed_ci_stage_ends_the_run_and_prints_stage_times(run, target, stage):
    ended = run(FAILING=target)
    assert ended.returncode and re.search(rf"\d s  {stage}: FAILED\n +\d+ s  in all", ended.stdout)


def test_unknown_ci_part_is_rejected_before_anything_runs(run):
    ended = run("quik")
    assert (ended.returncode, ended.stdout) == (2, "") and "quick" in ended.stderr
