"""Helpers that let a test choose between the compiled core and plain Python."""

import contextlib
import importlib
import runpy
from types import FunctionType, SimpleNamespace

import pytest

from mapreduce import extensions
from mapreduce.data import row_loops
from mapreduce.engine.shuffle.pairs import core


def compiled(name):
    """Import an extension module even if it is disabled, or skip the test if it is missing."""
    with pytest.MonkeyPatch.context() as patch:
        patch.delenv("MAPREDUCE_CORE", raising=False)
        if extensions.why_missing(name):
            pytest.skip("needs the compiled core: make core", allow_module_level=True)
    return importlib.import_module(name)


def compiled_core():
    return compiled(f"{core.__name__}._core")


def row_loops_in(language):
    """Return the functions of `row_loops` in their "compiled" or their "python" version."""
    if language == "compiled":
        compiled("mapreduce.data._row_loops")
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("MAPREDUCE_CORE", language)
        loops = SimpleNamespace(**runpy.run_path(row_loops.__file__))
    assert isinstance(loops.classes_of, FunctionType) == (language == "python")
    return loops


@contextlib.contextmanager
def using_shuffle(path):
    """Select the shuffle implementation: "bytes" is the compiled core, and "objects" is Python."""
    if path == "bytes":
        compiled_core()
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(core, "IS_COMPILED", path == "bytes")
        yield
