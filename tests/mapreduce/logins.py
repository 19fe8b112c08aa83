"""Runs an SFTP server (OpenSSH) or an FTP server on loopback.

Both serve the local file system, so a test can inspect uploaded files with `Path`.
"""

import contextlib
import getpass
import json
import logging
import secrets
import tempfile
import threading
import warnings
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

import fsspec
import psutil
import pytest

from tests.cli.cluster.sshd import ssh_server

with warnings.catch_warnings(action="ignore", category=DeprecationWarning):  # asyncore warns
    from pyftpdlib.authorizers import DummyAuthorizer
    from pyftpdlib.handlers import FTPHandler
    from pyftpdlib.ioloop import IOLoop
    from pyftpdlib.servers import FTPServer

KINDS = ["sftp", "ftp"]


class Server(NamedTuple):
    address: str
    """The server's URL, without a path."""
    drop_connections: Callable[[], None]


def server(kind):
    return {"sftp": sftp_server, "ftp": ftp_server}[kind]()


@contextlib.contextmanager
def sftp_server():
    """Run an SFTP server, and configure its login key and host key, also for child processes."""
    with (
        tempfile.TemporaryDirectory() as folder,
        ssh_server(Path(folder, "sshd")) as sshd,
        pytest.MonkeyPatch.context() as patch,
    ):
        key = f"{folder}/sshd/user_key"
        login = {"key_filename": key, "allow_agent": False, "look_for_keys": False}
        patch.setitem(fsspec.config.conf, "sftp", login)
        patch.setenv("FSSPEC_SFTP", json.dumps(login))
        Path(folder, ".ssh").symlink_to("sshd")
        patch.setenv("HOME", folder)

        def drop_connections():
            for process in psutil.Process(sshd.pid).children(recursive=True):
                with contextlib.suppress(psutil.NoSuchProcess):
                    process.kill()

        try:
            yield Server(f"sftp://{getpass.getuser()}@127.0.0.1:{sshd.port}", drop_connections)
        finally:
            drop_connections()


@contextlib.contextmanager
def ftp_server(handler=FTPHandler):
    """Run an FTP server whose URL includes the password."""
    logging.getLogger("pyftpdlib").addHandler(logging.NullHandler())
    password, users = secrets.token_hex(), DummyAuthorizer()
    users.add_user("ann", password, "/", perm="elradfmw")
    own = type("Handler", (handler,), {"authorizer": users, "auth_failed_timeout": 0})
    ftpd = FTPServer(("127.0.0.1", 0), own, ioloop=IOLoop())
    turn, stops = threading.Lock(), threading.Event()

    def serve():
        while not stops.is_set():
            with turn:
                ftpd.ioloop.loop(timeout=0.01, blocking=False)
            stops.wait(0.0001)  # lets other threads acquire the lock

    def drop_connections():
        with turn:
            for connection in list(ftpd.ioloop.socket_map.values()):
                if connection is not ftpd:
                    connection.close()

    thread = threading.Thread(target=serve)
    thread.start()
    try:
        yield Server(f"ftp://ann:{password}@127.0.0.1:{ftpd.address[1]}", drop_connections)
    finally:
        stops.set()
        thread.join()
        ftpd.close_all()
