"""The old names of public modules stay importable."""

import importlib
from types import ModuleType

import pytest

from mapreduce.engine.scheduling import events, scheduler


@pytest.mark.parametrize("module", [events, scheduler])
def test_a_moved_module_is_importable_by_its_old_name(module: ModuleType) -> None:
    name = module.__name__.rpartition(".")[2]
    assert importlib.import_module(f"mapreduce.engine.{name}") is module
