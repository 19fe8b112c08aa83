"""Stored pickles find our classes by their former names, but programs can't import these names."""

import importlib
import importlib.util
import io
import pickle
import re

import pytest

from mapreduce import moved_names
from mapreduce.data.formats import pickled
from mapreduce.values.partials import Partial
from tests.mapreduce.data.formats.reads import read
from tests.support.paths import ROOT


@pytest.mark.parametrize("old", moved_names.MOVED)
def test_former_module_name_leads_to_an_existing_module(old):
    assert importlib.util.find_spec(moved_names.current_name(f"mapreduce.{old}"))


def test_former_module_names_do_not_shadow_modules_that_define_something():
    paths = [ROOT / "mapreduce" / old.replace(".", "/") for old in moved_names.MOVED]
    files = [file for path in paths for file in (*path.glob("*.py"), path.with_suffix(".py"))]
    sources = {file: file.read_text() for file in files if file.exists()}
    assert [file for file in sources if re.search(r"(?m)^(class|def) ", sources[file])] == []


def test_only_our_unpickler_knows_a_former_name():
    stored = b"cmapreduce.partials\nPartial\n(I3\ntR."
    assert moved_names.Unpickler(io.BytesIO(stored)).load() == Partial(3)
    with pytest.raises(ModuleNotFoundError):
        pickle.loads(stored)


def test_pickle_can_refer_to_a_whole_module_by_its_former_name():
    stored = b"ccloudpickle.cloudpickle\nsubimport\n(Vmapreduce.partials\ntR."
    assert moved_names.Unpickler(io.BytesIO(stored)).load().Partial is Partial


def test_pickled_output_can_contain_an_object_of_a_moved_class():
    stored = b"((Ncmapreduce.partials\nPartial\n(I3\ntRtl."
    assert read("pickle:trust=yes", pickled._framed(stored)) == [(None, Partial(3))]


@pytest.mark.slow
def test_loggers_keep_the_names_that_users_configure():
    names = set()
    for path in (ROOT / "mapreduce").rglob("*.py"):
        module = ".".join(path.relative_to(ROOT).with_suffix("").parts)
        calls = re.findall(r'getLogger\((?:__name__|"(mapreduce.*?)")\)', path.read_text())
        names |= {name or module for name in calls}
    assert names == {"mapreduce.hadoop.job", "mapreduce.master", "mapreduce.outputs"}
