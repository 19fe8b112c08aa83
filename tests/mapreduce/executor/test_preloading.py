"""The tasks of typical jobs import nothing, because their template process has done so.

If a test reports a file, add its module to `mapreduce.executor.templates.imports`.
"""

import os
import subprocess
import sys
from importlib import metadata
from pathlib import Path

import pyarrow.parquet
import pytest

from mapreduce.cluster.launch.loopback import write_config
from mapreduce.engine.usercode import preloading
from tests.support.running import running

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="does not apply: only Linux forks")

RECORDER = """
import os, sys

def log(line):
    with open({log!r}, "a") as file:
        print(line, file=file)

def record_import(event, arguments):
    if event == "exec" and "importlib" in sys._getframe(1).f_code.co_filename:
        path = arguments[0].co_filename
        if "site-packages" in path or not path.startswith(os.path.dirname(os.__file__)):
            log(path)

def start_recording():
    log("forked")
    sys.addaudithook(record_import)

os.register_at_fork(after_in_child=start_recording)
"""
"""A `sitecustomize` module that logs each fork, and the files that the fork imports.

The standard library is left out, because its lazy imports differ between Python versions.
"""

ACTIONS = """
read("book.txt").flat_map(str.split).count_by(str.lower).collect(**options)
read("rows.csv", infer_types=True).aggregate("k", s=("v", "sum")).write("out.csv", **options)
read("rows.jsonl").sort("k").write("out.jsonl", **options)
sums = read("table").aggregate("k", s=("v", "sum"))
sums.collect(**options)
read("table").join(sums, on="k", broadcast=False).sort("v").write("out.parquet", **options)
read("table").filter("v > 1").join(sums, on="k", broadcast=True).to_arrow(**options)
"""


def write_inputs(folder: Path) -> None:
    (folder / "book.txt").write_text("to be or not to be\n")
    (folder / "rows.csv").write_text("k,v\n1,2\n")
    (folder / "rows.jsonl").write_text('{"k": 1}\n')
    (folder / "table").mkdir()
    table = pyarrow.table({"k": range(3000), "v": [1.5] * 3000, "name": ["a", "b"] * 1500})
    pyarrow.parquet.write_table(table, folder / "table" / "0.parquet")


def run_actions(folder: Path, actions: str, **options: str) -> None:
    program = f"from mapreduce import Dataset\nread = Dataset.read\n{options = }\n{actions}"
    subprocess.run([sys.executable, "-c", program], cwd=folder, check=True)


@pytest.mark.long
@pytest.mark.spawns
@pytest.mark.parametrize("runner", ["local", "cluster"])
def test_tasks_of_typical_jobs_import_nothing(runner, tmp_path, monkeypatch):
    write_inputs(tmp_path)
    log = tmp_path / "imports.log"
    site = tmp_path / "site"
    site.mkdir()
    (site / "sitecustomize.py").write_text(RECORDER.format(log=str(log)))
    monkeypatch.setenv("PYTHONPATH", str(site), prepend=os.pathsep)

    if runner == "local":
        run_actions(tmp_path, ACTIONS)
    else:
        config = write_config(tmp_path, nodes=1, workers=1, slots=1, settings="fsync = no")
        with running(config):
            actions = ACTIONS.replace('"out.', '"/out.')
            run_actions(tmp_path, actions, cluster=str(config.path))

    assert set(log.read_text().splitlines()) == {"forked"}


@pytest.mark.slow
def test_importing_duckdb_starts_no_thread():
    program = "import duckdb, os; print(len(os.listdir('/proc/self/task')))"
    assert subprocess.check_output([sys.executable, "-c", program]) == b"1\n"


@pytest.mark.parametrize(("version", "is_allowed"), [("1.4.1", False), ("2.0.0", True)])
def test_duckdb_is_preloaded_from_version_2(version, is_allowed, monkeypatch):
    monkeypatch.setattr(metadata, "version", {"duckdb": version}.get)
    assert preloading.is_allowed("duckdb") == is_allowed
    assert not preloading.is_allowed("duckdb.polars_io")
