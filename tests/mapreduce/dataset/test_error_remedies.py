"""Error messages suggest a fix, and `show` escapes control characters."""

import importlib
import sys

import pytest

from mapreduce import Dataset, Job
from mapreduce.errors import JobError, JobFailed

pytestmark = pytest.mark.slow

PACKAGE = """
import importlib.resources, pkgutil
def by_resources(_): return (importlib.resources.files("tariffs") / "rates").read_text()
def by_pkgutil(_): return pkgutil.get_data("tariffs", "rates").decode()
def broken(_): return open("missing")
"""


def test_misspelled_option_error_suggests_closest_name():
    with pytest.raises(JobError, match=r"did you mean time_limit_s\?"):
        Job("a", time_limit=1)
    with pytest.raises(JobError, match=r"did you mean processes\?"):
        Dataset.range(1).count(proceses=1)


def test_show_escapes_names_and_values(capsys):
    Dataset.from_items([{"a\nb\a": ValueError("\x1b")}]).show(runner="inline")
    assert capsys.readouterr().out == "a\\nb\\x07\n\\x1b\n"


@pytest.mark.max_cases(slow=2)
@pytest.mark.parametrize("function", ["by_resources", "by_pkgutil", "broken"])
def test_missing_package_data_error_suggests_modules_option(function, tmp_path, monkeypatch):
    (tmp_path / "tariffs").mkdir()
    (tmp_path / "tariffs/__init__.py").write_text(PACKAGE)
    monkeypatch.syspath_prepend(tmp_path)
    rates = Dataset.range(1).map(getattr(importlib.import_module("tariffs"), function))
    try:
        with pytest.raises(JobFailed) as failed:
            rates.collect(modules_by_value=True, max_attempts=1, processes=1)
    finally:
        del sys.modules["tariffs"]
    assert ("modules=[" in str(failed.value)) == (function != "broken")
