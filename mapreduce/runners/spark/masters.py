"""Connects to Spark's master, and names it if that fails.

By itself, Spark tries a standalone master for a minute, and then fails with an unrelated error.
"""

import socket
import time
from typing import TYPE_CHECKING
from urllib.parse import urlsplit

from mapreduce.errors import JobError

if TYPE_CHECKING:
    from pyspark import SparkConf, SparkContext

CONNECT_S = 15.0
"""How long to wait for a standalone master, which may be starting."""
_RETRY_S = 0.5
_STANDALONE = "spark://"


def connected(conf: "SparkConf") -> "SparkContext":
    """Return a new context, or raise `JobError`."""
    from py4j.protocol import Py4JJavaError
    from pyspark import SparkContext

    master = conf.get("spark.master") or ""
    if master.startswith(_STANDALONE):
        await_standalone(master)
    try:
        return SparkContext(conf=conf)
    except Py4JJavaError as error:
        raise JobError(
            f"Spark could not start with the master {master} ({error.java_exception.toString()}): "
            "check the master's URL and the settings, or see the log with spark.log.level=WARN"
        ) from None


def await_standalone(url: str) -> None:
    """Wait until one of the masters in spark://HOST:PORT,HOST:PORT accepts connections."""
    deadline = time.monotonic() + CONNECT_S
    addresses = url.removeprefix(_STANDALONE).split(",")
    while all(problems := [_problem(address) for address in addresses]):
        if time.monotonic() >= deadline:
            raise JobError(
                f"Spark's master {url} can't be reached ({problems[0]}): check that it is running, "
                "and that this is the URL at the top of its web UI"
            )
        time.sleep(_RETRY_S)


def _problem(address: str) -> str:
    try:
        parts = urlsplit(f"//{address}")
        if not (parts.hostname and parts.port):
            return "expected spark://HOST:PORT"
        socket.create_connection((parts.hostname, parts.port), CONNECT_S / 3).close()
    except (OSError, ValueError) as error:
        return str(error)
    return ""
