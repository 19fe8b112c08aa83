"""The convert_folder example reports a broken file, and converts only new files on a rerun."""

import gzip
import lzma
import shutil
import sys
from pathlib import Path

import pytest
from click.testing import CliRunner

from dynamo.cli.mapreduce import main
from dynamo.store import MemoryStore
from examples import convert_folder
from mapreduce import Cluster
from mapreduce.data.outputs import open_output

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(not shutil.which("xz"), reason="xz is not installed"),
]


@pytest.fixture
def two_days(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    Path("logs/may").mkdir(parents=True)
    Path("logs/may/torn.gz").write_bytes(gzip.compress(b"torn")[:-5])

    def run(output, *flags):
        monkeypatch.setattr(sys, "argv", ["convert_folder.py", "logs/", str(output), *flags])
        for new, said in (["may/20240501", "z"], "2 files; 3 new"), (["a"], "3 files; 1 new"):
            for name in new:
                Path(f"logs/{name}.gz").write_bytes(gzip.compress(name.encode()))
            convert_folder.main()
            printed = capsys.readouterr()
            assert said in printed.out and "logs/may/torn.gz" in printed.err
        assert output.all_entries() == ["_FILES", "_SUCCESS", "a.xz", "may/20240501.xz", "z.xz"]
        for name in "a", "may/20240501", "z":
            assert lzma.decompress(b"".join(output.read(f"{name}.xz"))) == name.encode()

    return run


def test_convert_folder_converts_only_new_files_locally(two_days):
    two_days(open_output("local", "packed", MemoryStore()))


@pytest.mark.long
def test_convert_folder_converts_only_new_files_on_a_cluster(two_days, common_cluster):
    with Cluster(common_cluster.path) as cluster:
        two_days(
            open_output("store", "/packed", cluster.store), "--cluster", str(common_cluster.path)
        )


@pytest.mark.usefixtures("two_days")
def test_commands_fetch_and_remove_an_output_in_the_files_format(common_cluster):
    def call(line):
        return CliRunner().invoke(main, [*line.split(), "--config", str(common_cluster.path)])

    job = 'mapreduce.Job("copying", input_format="files", output_format="files")'
    Path("copying.py").write_text(f"import mapreduce\njob = {job}")
    for name in "first", "second":
        next(Path("logs/may").iterdir()).rename(f"logs/may/{name}")
        done = call("submit copying.py logs --name copying -o /copy --fetch here --replace")
        assert done.exit_code == 0, done.output
        assert list(Path("here/may").iterdir()) == [Path("here/may", name)]
    assert "dynamo get -r /copy" in call("output copying").stderr
    assert call("rm copying --output").exit_code == 0
    with Cluster(common_cluster.path) as cluster:
        assert not list(cluster.store.list("/copy/"))
