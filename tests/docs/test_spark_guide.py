"""The examples of the Spark guide run on a cluster whose workers have their own disks."""

import io
import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from dynamo import files
from tests.integration import keyed_cluster
from tests.mapreduce import s3
from tests.mapreduce.runners.spark.remote_cluster import names_in, output_in, remote_workers
from tests.support.paths import ROOT
from tests.support.spark import QUICK_JAVA, needs_spark

BOOK = b"to be or not to be\n"
COUNTS = b"be\t2\nnot\t1\nor\t1\nto\t2\n"


def examples(replacements: dict[str, str]) -> list[list[str]]:
    """Return a command for each of the guide's code blocks, with the test's own addresses."""
    guide = (ROOT / "docs/guides/spark.md").read_text()
    commands = []
    for language, code in re.findall(r"```(\w+)\n(.*?)```", guide, re.DOTALL):
        for example, own in replacements.items():
            code = code.replace(example, own)
        assert not re.search(r"(spark|dynamo)://(?!127\.0\.0\.1:)", code)
        is_python = language == "python"
        commands.append(
            ["python", "-c", code] if is_python else ["sh", "-ec", code.replace("$ ", "")]
        )
    return commands


@pytest.mark.long
@pytest.mark.timeout(900)
@needs_spark
def test_spark_guide_runs_on_a_standalone_cluster(tmp_path, tmp_path_factory, monkeypatch):
    monkeypatch.chdir(tmp_path)
    path = f"{Path(sys.executable).parent}:{os.environ['PATH']}"
    for name, value in {**QUICK_JAVA, "PATH": path, "SPARK_LOCAL_IP": "127.0.0.1"}.items():
        monkeypatch.setenv(name, value)
    shutil.copy(ROOT / "examples/wordcount.py", "wc.py")
    Path("books").mkdir()
    Path("books/hamlet.txt").write_bytes(BOOK)
    books, results = s3.new_folder(), s3.new_folder()
    s3.client().pipe_file(f"{books}/hamlet.txt", BOOK)
    with (
        keyed_cluster.started(tmp_path_factory.mktemp("store")) as store,
        store.client(store.server_key) as client,
        remote_workers(tmp_path_factory.mktemp("spark")) as spark,
    ):
        files.write(client, "/books/hamlet.txt", io.BytesIO(BOOK))
        add_key = ["mapreduce", "keys", "add", "spark"]
        subprocess.run(
            add_key, env=os.environ | {"DYNAMO_CONFIG": str(store.config.path)}, check=True
        )
        for copy in spark.on_workers("/tmp/spark.key"):
            shutil.chown(shutil.copy("spark.key", copy), "nobody")
        replacements = {
            "s3://books": books,
            "s3://results": results,
            "spark://host:7077": spark.url,
            "10.0.0.5:7400": store.nodes[0],
            "/etc/dynamo": "/tmp",
        }
        printed = [subprocess.check_output(command) for command in examples(replacements)]
        assert b"".join(files.read(client, "/counted/part-00000")) == COUNTS
    assert printed == [b"", b"4\n", b""]
    assert Path("counted/part-00000").read_bytes() == COUNTS
    assert output_in(f"{results}/counted") == {"part-00000": COUNTS}
    assert names_in(f"{results}/scratch") == []
