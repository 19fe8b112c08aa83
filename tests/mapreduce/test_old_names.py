"""The names that modules had in earlier releases still work."""

import importlib
import importlib.util
import pickle
import re
import subprocess
import sys

import pytest

from mapreduce import old_names
from mapreduce.engine.shuffle import standalone
from mapreduce.values.partials import Partial
from tests.support.paths import ROOT


def python(*arguments, **options):
    return subprocess.check_output([sys.executable, *arguments], text=True, **options)


@pytest.mark.parametrize(
    ("old", "new"),
    [
        *old_names.MOVED.items(),
        ("scheduling.scheduler", "engine.scheduling.scheduler"),
        ("report.record", "features.report.record"),
        ("data.shuffle.pairs.collector", "engine.shuffle.pairs.collector"),
        ("usercode.fields", "engine.usercode.executables.fields"),
    ],
)
def test_old_module_name_imports_the_moved_module_without_renaming_it(old, new):
    module = importlib.import_module(f"mapreduce.{old}")
    assert module is importlib.import_module(f"mapreduce.{new}")
    assert module.__name__ == module.__spec__.name == f"mapreduce.{new}"


def test_old_module_names_do_not_shadow_existing_modules():
    paths = [ROOT / "mapreduce" / old.replace(".", "/") for old in old_names.MOVED]
    files = [file for path in paths for file in (path / "__init__.py", path.with_suffix(".py"))]
    assert [file for file in files if file.exists()] == []


@pytest.mark.slow
@pytest.mark.spawns
@pytest.mark.parametrize(
    "program",
    [
        "from mapreduce.usercode.fields import FirstFields as found",
        "from mapreduce.usercode import fields; found = fields.FirstFields",
        "import mapreduce.usercode.fields; found = mapreduce.usercode.fields.FirstFields",
        "import mapreduce.usercode.fields as fields; found = fields.FirstFields",
        "from concurrent.futures import ThreadPoolExecutor\n"
        "def load(_): from mapreduce.usercode.fields import FirstFields; return FirstFields\n"
        "[found] = set(ThreadPoolExecutor(8).map(load, range(8)))",
    ],
)
def test_every_import_form_of_an_old_module_name_works_in_a_new_process(program):
    printed = python("-W", "error", "-c", f"{program}\nprint(found.__module__)")
    assert printed == "mapreduce.engine.usercode.executables.fields\n"


@pytest.mark.slow
@pytest.mark.spawns
def test_task_can_use_old_module_names_imported_by_the_main_program(tmp_path):
    program = """
import mapreduce.data.ordering, mapreduce.engine.events, mapreduce.usercode.fields
import mapreduce.scheduling.scheduler

def names(_):
    yield mapreduce.data.ordering.Ordering.__name__
    yield mapreduce.engine.events.Tick.__name__
    yield mapreduce.scheduling.scheduler.Scheduler.__name__
    yield mapreduce.usercode.fields.FirstFields.__name__

print(*mapreduce.Dataset.range(1).flat_map(names).collect())
"""
    assert python("-c", program, cwd=tmp_path) == "Ordering Tick Scheduler FirstFields\n"


def test_import_error_under_an_old_package_name_shows_the_requested_name():
    with pytest.raises(ModuleNotFoundError, match=r"'mapreduce\.scheduling\.nothing'"):
        importlib.import_module("mapreduce.scheduling.nothing")


@pytest.mark.spawns
def test_python_runs_a_module_by_its_old_name():
    assert "--temporary-directory" in python("-m", "mapreduce.jsonwire.sorting", "--help")


def test_old_shuffle_module_exports_the_standalone_shuffle_api():
    shuffle = importlib.import_module("mapreduce.data.shuffle")
    assert all(getattr(shuffle, name) is getattr(standalone, name) for name in standalone.__all__)


def test_pickle_that_refers_to_an_old_module_name_still_loads():
    assert pickle.loads(b"cmapreduce.partials\nPartial\n(I3\ntR.") == Partial(3)


@pytest.mark.spawns
def test_importing_mapreduce_does_not_load_the_moved_modules():
    program = "import sys, mapreduce; print(*(name for name in sys.modules if 'mapreduce' in name))"
    assert set(python("-c", program).split()) == {"mapreduce", "mapreduce.old_names"}


def test_loggers_keep_the_names_that_users_configure():
    names = set()
    for path in (ROOT / "mapreduce").rglob("*.py"):
        module = ".".join(path.relative_to(ROOT).with_suffix("").parts)
        calls = re.findall(r'getLogger\((?:__name__|"(mapreduce.*?)")\)', path.read_text())
        names |= {name or module for name in calls}
    assert names == {
        "mapreduce.hadoop.job",
        "mapreduce.master",
        "mapreduce.outputs",
        "mapreduce.runners.cluster.local_inputs",
        "mapreduce.sftp",
    }
