"""A pytest plugin that shortens the collection of tests, which every pytest process repeats."""

import gc
import re
import sys
from collections.abc import Generator
from contextlib import suppress
from pathlib import Path

import pytest
from _pytest.assertion import rewrite

from tests.support.paths import ROOT

_NOT_QUICK = re.compile(rb"\npytestmark = (\[\s*)?pytest\.mark\.(slow|faults|systems|long)\b")
"""Matches a module whose first mark keeps all its tests out of `make test`."""


def is_quick(config: pytest.Config) -> bool:
    """Return whether this run leaves out the slow tests, as `make test` does."""
    return "not slow" in config.option.markexpr.split(" and ")


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    """Don't import a module in a quick run if none of its tests is quick."""
    if is_quick(config) and collection_path.match("test_*.py"):
        return bool(_NOT_QUICK.search(collection_path.read_bytes())) or None
    return None


@pytest.hookimpl(wrapper=True)
def pytest_collection(session: pytest.Session) -> Generator[None, object, object]:
    """Hide the modules and tests from the garbage collector, because they live until the end."""
    _compile_share(session.config)
    gc.disable()
    try:
        return (yield)
    finally:
        gc.collect()
        gc.freeze()
        gc.enable()


def _compile_share(config: pytest.Config) -> None:
    """Compile this process's share of the test modules into pytest's cache.

    In a new checkout, all processes would otherwise rewrite the assertions of all modules at the
    same time, which takes most of the collection's time.
    """
    worker = getattr(config, "workerinput", None)
    if not worker or config.option.file_or_dir or sys.dont_write_bytecode:
        return
    modules = sorted((ROOT / "tests").rglob("test_*.py"))
    number = int(worker["workerid"].removeprefix("gw"))
    for module in modules[number :: worker["workercount"]]:
        compiled = rewrite.get_cache_dir(module) / (module.stem + rewrite.PYC_TAIL)
        if not compiled.exists() and not pytest_ignore_collect(module, config):
            with suppress(OSError, SyntaxError):  # pytest's collection reports real errors
                compiled.parent.mkdir(parents=True, exist_ok=True)
                stamp, code = rewrite._rewrite_test(module, config)
                rewrite._write_pyc(config.stash[rewrite.assertstate_key], code, stamp, compiled)
