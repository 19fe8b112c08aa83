"""Tests that a package sent with a job shadows the installed version for that job only."""

import importlib
import shutil
import sys

import pytest

from mapreduce.engine.plan.specs import SideFile
from mapreduce.engine.usercode.shipping import modules, sidefiles
from tests.mapreduce.bench import Bench


@pytest.fixture(autouse=True)
def packages(tmp_path, monkeypatch):
    for folder in ("site-packages", "sent"):
        (tmp_path / folder / "tariffs").mkdir(parents=True)
        (tmp_path / folder / "tariffs/__init__.py").write_text("from .origin import ORIGIN")
        (tmp_path / folder / "tariffs/origin.py").write_text(f"ORIGIN = {folder!r}")
    (tmp_path / "site-packages/billing.py").write_text("from tariffs import ORIGIN")
    monkeypatch.syspath_prepend(tmp_path / "site-packages")
    yield
    for name in ("tariffs", "tariffs.origin"):
        sys.modules.pop(name, None)


def test_shipped_package_replaces_an_imported_package_only_if_they_differ(tmp_path):
    installed = importlib.import_module("tariffs")
    with modules.importable_here(sidefiles.from_paths([tmp_path / "sent/tariffs"])):
        assert importlib.import_module("tariffs").ORIGIN == "sent"
    with modules.importable_here(sidefiles.from_paths([tmp_path / "site-packages/tariffs"])):
        assert importlib.import_module("tariffs") is installed


@pytest.mark.long
def test_installed_package_imports_the_dependency_version_of_each_job(tmp_path):
    archive = shutil.make_archive(str(tmp_path / "tariffs"), "zip", tmp_path / "sent")
    sent = (SideFile(name="tariffs.zip", path=archive),)
    setup = "import billing, tariffs; print(billing.ORIGIN, tariffs.ORIGIN)"
    bench = Bench(tmp_path)
    with bench.executor:
        for number, given in enumerate([(), sent, ()]):
            outcome = bench.run(setup, job=f"job{number}", modules=given)
            assert outcome.output.split() == ["sent" if given else "site-packages"] * 2
