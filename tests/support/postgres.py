"""Runs a PostgreSQL server that listens only on a Unix socket in a private folder."""

import contextlib
import os
import shutil
import signal
import subprocess
import tempfile
from pathlib import Path

from tests.support.waiting import wait_until


def programs():
    """Return the folder of the server's programs, or None. Debian keeps them out of PATH."""
    initdb = shutil.which("initdb")
    debian = Path("/usr/lib/postgresql").glob("*/bin/initdb")
    path = Path(initdb).resolve() if initdb else max(debian, default=None)
    return path and path.parent


@contextlib.contextmanager
def server():
    """Start a new server, and yield its connection string."""
    user = "nobody" if os.geteuid() == 0 else None  # PostgreSQL refuses to run as root
    # Unlike pytest's folders, /tmp is accessible to `nobody` and short enough for a socket's path.
    with tempfile.TemporaryDirectory(prefix="postgres-", dir="/tmp") as folder:
        if user:
            shutil.chown(folder, user)
        options = {"user": user, "cwd": folder, "stdout": subprocess.DEVNULL}
        settings = ["--username=tester", "--auth=trust", "--encoding=UTF8", "--locale=C"]
        subprocess.run(
            [programs() / "initdb", "--no-sync", *settings, "data"], check=True, **options
        )
        command = [programs() / "postgres", "-D", "data", "-F", "-h", "", "-k", folder]
        address = f"host={folder} user=tester dbname=postgres"
        with subprocess.Popen(command, **options) as process:

            def is_ready():
                assert process.poll() is None, "PostgreSQL has exited"
                return subprocess.call([programs() / "pg_isready", "-q", "-d", address]) == 0

            try:
                wait_until(is_ready, "PostgreSQL")
                yield address
            finally:
                process.send_signal(signal.SIGINT)
