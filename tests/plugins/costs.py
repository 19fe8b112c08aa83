"""A pytest plugin: `--costs=FILE` records the CPU time and the process starts of each test.

    python -m tests.plugins.costs FILE          # the most expensive modules
    python -m tests.plugins.costs FILE TEXT     # the most expensive tests whose names contain TEXT

Wall time is misleading when tests wait or share cores. The CPU time covers pytest and its
descendants, but not servers that have outlived the command that started them. A fixture's cost is
attributed to the first test that uses it.
"""

import argparse
import contextlib
import json
import os
import tempfile
import time
from collections import Counter, defaultdict
from collections.abc import Generator
from pathlib import Path

import psutil
import pytest

_SHOWN = 60
_COUNTING = """\
import os

def _count(letter):
    try:
        with open({file!r}, "ab") as file:
            file.write(letter)
    except OSError:
        pass

_count(b"s")
os.register_at_fork(after_in_child=lambda: _count(b"f"))
"""
"""A `sitecustomize` module that appends a letter to a file whenever Python starts or forks."""


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--costs", metavar="FILE", help="add a line of JSON for each test to FILE")


def pytest_configure(config: pytest.Config) -> None:
    is_controller = config.getoption("dist", "no") != "no" and not hasattr(config, "workerinput")
    if (file := config.getoption("costs")) and not is_controller:
        folder = tempfile.TemporaryDirectory()
        config.add_cleanup(folder.cleanup)
        config.pluginmanager.register(Recorder(Path(file).absolute(), Path(folder.name)))


class Recorder:
    def __init__(self, file: Path, folder: Path) -> None:
        self._file = file
        self._letters = folder / "letters"
        self._letters.touch()
        (folder / "sitecustomize.py").write_text(_COUNTING.format(file=str(self._letters)))
        path = [str(folder), os.environ.get("PYTHONPATH", "")]
        os.environ["PYTHONPATH"] = os.pathsep.join(filter(None, path))

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_protocol(self, item: pytest.Item) -> Generator[None, object, object]:
        self._letters.write_bytes(b"")
        began_at, before_s = time.monotonic(), _cpu_s()
        result = yield
        letters = self._letters.read_bytes()
        costs = {
            "test": item.nodeid,
            "marks": sorted({mark.name for mark in item.iter_markers()} - {"parametrize"}),
            "cpu_s": round(max(0.0, _cpu_s() - before_s), 3),
            "clock_s": round(time.monotonic() - began_at, 3),
            "starts": letters.count(b"s"),
            "forks": letters.count(b"f"),
        }
        with self._file.open("a") as file:
            print(json.dumps(costs), file=file)
        return result


def _cpu_s() -> float:
    """Return the CPU time of this process and its descendants, including those that have exited."""
    from mapreduce.engine.processes.killing import descendants

    total = sum(os.times()[:4])
    for pid in descendants(os.getpid()):
        with contextlib.suppress(psutil.Error):
            total += sum(psutil.Process(pid).cpu_times()[:4])
    return total


def report(file: Path, text: str | None) -> None:
    columns = ("cpu_s", "clock_s", "starts", "forks", "tests")
    rows: dict[str, Counter[str]] = defaultdict(Counter)
    for costs in map(json.loads, file.read_text().splitlines()):
        if text is None or text in costs["test"]:
            name = costs["test"].partition("::" if text is None else "[")[0]
            for row in (rows["all"], rows[name]):
                row.update({column: costs.get(column, 1) for column in columns})
    print(*(f"{column:>8}" for column in columns))
    for name, row in sorted(rows.items(), key=lambda item: -item[1]["cpu_s"])[:_SHOWN]:
        print(*(f"{round(row[column], 2):8g}" for column in columns), name)


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description="Rank what `pytest --costs=FILE` has recorded.")
    parser.add_argument("file", type=Path)
    parser.add_argument("text", nargs="?", help="rank the tests whose names contain it")
    arguments = parser.parse_args()
    if not arguments.file.is_file():
        parser.error(f"no file {arguments.file}")
    report(arguments.file, arguments.text)
