"""Lets a test choose between the compiled core and plain Python."""

import contextlib
import importlib

import pytest

from mapreduce.data import extensions
from mapreduce.engine.shuffle.pairs import core


def compiled(name):
    """An extension module, also if it is turned off. Skips the test if there is none."""
    with pytest.MonkeyPatch.context() as patch:
        patch.delenv("MAPREDUCE_CORE", raising=False)
        if extensions.why_missing(name):
            pytest.skip("needs the compiled core: make core", allow_module_level=True)
    return importlib.import_module(name)


def compiled_core():
    return compiled(f"{core.__name__}._core")


@contextlib.contextmanager
def on_path(path):
    """Shuffle pairs on "bytes" or on "objects"."""
    if path == "bytes":
        compiled_core()
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(core, "IS_COMPILED", path == "bytes")
        yield
