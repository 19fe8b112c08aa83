"""Helpers that start and stop Spark, and skip tests where it is not installed."""

import contextlib
import importlib.util
import os
import shutil
import signal
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

import psutil
import pytest

from mapreduce.cluster.launch.ports import free_ports
from tests.support.waiting import DEADLINE_S, wait_until

_has_java = bool(shutil.which("java") or os.environ.get("JAVA_HOME"))
needs_spark = pytest.mark.skipif(
    not (importlib.util.find_spec("pyspark") and _has_java),
    reason="Spark needs PySpark (the extra `spark`) and Java",
)

QUICK_JAVA = {"JAVA_TOOL_OPTIONS": "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC"}
"""Variables that keep a short-lived JVM from spending most of its time on JIT compilation."""
_OTHER_HOST = str(Path(__file__).with_name("other_host.py"))


def stop_java() -> None:
    """End the JVM that PySpark keeps in this process after its context has stopped."""
    from pyspark import SparkContext

    gateway, SparkContext._gateway, SparkContext._jvm = SparkContext._gateway, None, None
    gateway.shutdown()
    gateway.proc.stdin.close()
    gateway.proc.wait(DEADLINE_S)


class Standalone(NamedTuple):
    """A running standalone cluster."""

    url: str
    master: psutil.Process
    workers: list[psutil.Process]

    def on_workers(self, path: str) -> list[Path]:
        """Return the paths at which this process sees each worker's own file `path`."""
        return [Path(f"/proc/{worker.pid}/root{path}") for worker in self.workers]


@contextlib.contextmanager
def standalone_cluster(folder: Path, *, shares_disk: bool = True) -> Iterator[Standalone]:
    """Run a standalone Spark cluster on loopback, with a master and two single-core workers.

    The cluster keeps its files in `folder`. But without `shares_disk`, each worker runs under
    another account and has its own temporary folders, which requires root.
    """
    import pyspark

    [port] = free_ports(1)
    url = f"spark://127.0.0.1:{port}"
    log = folder / "spark.log"
    servers: list[subprocess.Popen[bytes]] = []

    def start(host: str, kind: str, *arguments: str, is_remote: bool = False) -> psutil.Process:
        own_folder = "/tmp" if is_remote else str(folder)
        environment = os.environ | QUICK_JAVA | {
            "SPARK_LOCAL_IP": host,
            "SPARK_LOCAL_DIRS": own_folder,
            "SPARK_WORKER_DIR": f"{own_folder}/work",
            "SPARK_MASTER_OPTS": "-Dspark.master.rest.enabled=false",
            "SPARK_HOME": str(Path(pyspark.__file__).parent),
        }  # fmt: skip
        spark_class = Path(pyspark.__file__).with_name("bin") / "spark-class"
        command = [str(spark_class), f"org.apache.spark.deploy.{kind}", "--host", host]
        if is_remote:
            environment |= dict.fromkeys(("HOME", "TMPDIR", "XDG_CACHE_HOME"), own_folder)
            hidden = ["/tmp", tempfile.gettempdir(), str(folder.parent)]
            command = [
                "unshare",
                "--mount",
                sys.executable,
                "-P",
                _OTHER_HOST,
                *hidden,
                "--",
                *command,
            ]
        with log.open("ab") as file:
            server = subprocess.Popen(
                [*command, "--webui-port", "0", *arguments],
                stdout=file,
                stderr=file,
                env=environment,
                start_new_session=True,
            )
        servers.append(server)
        return psutil.Process(server.pid)

    def has_logged(message: str, times: int) -> bool:
        assert all(server.poll() is None for server in servers), log.read_text()
        return log.read_text().count(message) >= times

    try:
        master = start("127.0.0.1", "master.Master", "--port", str(port))
        # A worker that does not find the master waits about ten seconds before it tries again.
        wait_until(lambda: has_logged("Starting Spark master", 1), "Spark's master", poll_s=0.1)
        # The workers need two addresses, because Spark runs speculative tasks only on another host.
        workers = [
            start(
                host,
                "worker.Worker",
                "--cores",
                "1",
                "--memory",
                "1g",
                url,
                is_remote=not shares_disk,
            )
            for host in ("127.0.0.1", "127.0.0.2")
        ]
        wait_until(
            lambda: has_logged("Successfully registered with master", len(workers)),
            "Spark's workers to find the master",
            poll_s=0.2,
        )
        yield Standalone(url, master, workers)
    finally:
        for server in servers:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(server.pid, signal.SIGTERM)
        for server in servers:
            server.wait(DEADLINE_S)
