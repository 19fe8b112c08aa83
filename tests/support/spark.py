"""Helpers that start and stop Spark, and skip tests where it is not installed."""

import contextlib
import importlib.util
import os
import shutil
import signal
import subprocess
from collections.abc import Iterator
from pathlib import Path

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


def stop_java() -> None:
    """End the JVM that PySpark keeps in this process after its context has stopped."""
    from pyspark import SparkContext

    gateway, SparkContext._gateway, SparkContext._jvm = SparkContext._gateway, None, None
    gateway.shutdown()
    gateway.proc.stdin.close()
    gateway.proc.wait(DEADLINE_S)


@contextlib.contextmanager
def standalone_cluster(folder: Path) -> Iterator[str]:
    """Run a standalone Spark cluster on loopback, and yield its URL.

    The cluster has a master and two single-core workers, and keeps all its files in `folder`.
    """
    import pyspark

    [port] = free_ports(1)
    url = f"spark://127.0.0.1:{port}"
    log = folder / "spark.log"

    def start(host: str, kind: str, *arguments: str) -> subprocess.Popen[bytes]:
        environment = (
            os.environ | QUICK_JAVA | {"SPARK_LOCAL_IP": host, "SPARK_LOCAL_DIRS": str(folder)}
        )
        spark_class = Path(pyspark.__file__).with_name("bin") / "spark-class"
        command = [str(spark_class), f"org.apache.spark.deploy.{kind}", "--host", host]
        with log.open("ab") as file:
            return subprocess.Popen(
                [*command, "--webui-port", "0", *arguments],
                stdout=file,
                stderr=file,
                env=environment,
                start_new_session=True,
            )

    servers = [start("127.0.0.1", "master.Master", "--port", str(port))]
    try:
        limits = ["--cores", "1", "--memory", "1g", "--work-dir", str(folder / "work")]
        # The workers need two addresses, because Spark runs speculative tasks only on another host.
        hosts = ("127.0.0.1", "127.0.0.2")
        servers += [start(host, "worker.Worker", *limits, url) for host in hosts]
        wait_until(
            lambda: log.read_text().count("Successfully registered with master") == len(hosts),
            "Spark's workers to find the master",
            poll_s=0.2,
        )
        yield url
    finally:
        for server in servers:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(server.pid, signal.SIGTERM)
            server.wait(DEADLINE_S)
