"""Lets a test choose between the compiled core and plain Python."""

import contextlib
import importlib

import pytest

from mapreduce.data.shuffle.pairs import core


def compiled_core():
    """The compiled module, also if it is turned off. Skips the test if there is none."""
    try:
        module = importlib.import_module(f"{core.__name__}._core")
    except ImportError:
        module = None
    if module is None or module.source_checksum != core.source_checksum():
        pytest.skip("needs the compiled core: make core", allow_module_level=True)
    return module


@contextlib.contextmanager
def on_path(path):
    """Shuffle pairs on "bytes" or on "objects"."""
    if path == "bytes":
        compiled_core()
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(core, "IS_COMPILED", path == "bytes")
        yield
