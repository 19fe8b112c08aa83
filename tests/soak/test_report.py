"""Runs the docstring examples of the soak report."""

import doctest

import pytest

from tests.soak import report

pytestmark = pytest.mark.slow


def test_soak_report_docstring_examples_pass() -> None:
    result = doctest.testmod(report)
    assert result.attempted > 0
    assert result.failed == 0
