"""A pytest plugin: a test marked `alone` runs in a new pytest process.

That is for a test that counts the garbage, memory or open files of its whole process. In a shared
process, the garbage of earlier tests and the threads of libraries change these numbers.
"""

import os
import subprocess
import sys

import pytest

_IS_ALONE = "PYTEST_IS_ALONE"


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", "alone: it measures its whole process, so it gets a new one")


@pytest.hookimpl(tryfirst=True)
def pytest_pyfunc_call(pyfuncitem: pytest.Function) -> bool | None:
    """Run a test marked `alone` in a new pytest process. Both processes set up its fixtures."""
    if not pyfuncitem.get_closest_marker("alone") or _IS_ALONE in os.environ:
        return None
    done = subprocess.run(
        [sys.executable, "-m", "pytest", "-m", "alone", pyfuncitem.nodeid],
        cwd=pyfuncitem.config.rootpath,
        env=os.environ | {_IS_ALONE: "1", "PYTEST_ADDOPTS": "--strict-skips -p no:cacheprovider"},
        capture_output=True,
        text=True,
    )
    if done.returncode:
        pytest.fail(done.stdout + done.stderr, pytrace=False)
    return True
