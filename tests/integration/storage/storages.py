"""Each kind of storage, with a way to fail any one of the calls that it receives.

The errors are temporary ones, such as EIO or 500, which never mean that a file is missing.
"""

import errno
import itertools
import math
import os
import random
import shutil
import sys
import threading
from contextlib import contextmanager
from functools import cache
from pathlib import Path
from typing import NamedTuple

import fsspec
import pytest

from mapreduce.cluster.launch.ports import free_ports
from mapreduce.data.inputs import local_files
from tests.mapreduce import logins, s3
from tests.mapreduce.data.inputs import places


class Fault:
    """Counts calls, and fails `length` of them in a row, from call `first` on, counted from 0."""

    def __init__(self, first=0, length=0):
        self.calls = []
        self.first = first
        self.length = length
        self._lock = threading.Lock()

    def hits(self, call):
        """Record a description of a call, and return whether the call must fail."""
        with self._lock:
            self.calls.append(call)
            return 0 <= len(self.calls) - 1 - self.first < self.length

    def __str__(self):
        return f"{self.length} calls fail from {self.calls[self.first : self.first + 1]}"


class Sample(NamedTuple):
    """A share of the faults that last for one of these numbers of calls.

    In a fault of two calls, the reaction to an error fails too. A fault of one call finds the most
    bugs, because a job that has mistaken the error goes on to succeed.
    """

    share: float
    lengths: tuple[float, ...] = (1, 2, math.inf)

    def faults(self, calls, seed):
        """Return a seeded sample of the faults that a program with these `calls` can meet."""
        assert calls
        every = [Fault(at, length) for at in range(len(calls)) for length in self.lengths]
        return random.Random(seed).sample(every, math.ceil(len(every) * self.share))


class Storage:
    """A storage whose files are in the local `folder`, which the URL `address` leads to."""

    fault = None

    def __init__(self, folder, address=None):
        self.fs = fsspec.filesystem("file", auto_mkdir=True)
        """Accesses the files directly, by the paths that `copy_of` returns."""
        self.folder = str(folder)
        self.address = str(folder) if address is None else address
        self._copies = itertools.count()

    def copy_of(self, template):
        """Copy a local folder to the storage. Return the copy's path in `fs`, and its URL."""
        name = f"copy-{next(self._copies)}"
        self._upload(template, f"{self.folder}/{name}")
        return f"{self.folder}/{name}", f"{self.address}/{name}"

    def _upload(self, template, path):
        shutil.copytree(template, path)

    def fails(self, call):
        return self.fault is not None and self.fault.hits(call)

    @contextmanager
    def suffering(self, fault):
        self.fault = fault
        try:
            yield
        finally:
            self.fault = None


# A local folder ----------------------------------------------------------------------------------

_AUDITED = {"open", "os.scandir", "os.listdir", "os.rename", "os.remove", "os.rmdir", "os.mkdir"}
_watched = []


def _check(call, path):
    for storage in _watched:
        is_inside = not isinstance(path, int) and os.fsdecode(path).startswith(storage.folder)
        if is_inside and storage.fails(f"{call} {path}"):
            raise OSError(errno.EIO, os.strerror(errno.EIO), os.fspath(path))


@cache
def _install_audit_hook():
    def hook(event, arguments):
        if _watched and event in _AUDITED:
            _check(event, arguments[0] or ".")

    sys.addaudithook(hook)  # a hook can't be removed


def _checked(function, path_of=lambda path: path):
    def call(first, *arguments, **options):
        _check(function.__name__, path_of(first))
        return function(first, *arguments, **options)

    return call


@contextmanager
def local(folder, scheme=""):
    storage = Storage(folder, f"{scheme}{folder}")
    _install_audit_hook()
    with pytest.MonkeyPatch.context() as patch:
        # Python has no audit events for these calls.
        patch.setattr(os, "stat", _checked(os.stat))
        patch.setattr(os, "lstat", _checked(os.lstat))
        read = _checked(local_files._PlannedFile.readinto, lambda file: file.name)
        patch.setattr(local_files._PlannedFile, "readinto", read)
        _watched.append(storage)
        try:
            yield storage
        finally:
            _watched.remove(storage)


# Servers -----------------------------------------------------------------------------------------


@contextmanager
def web(folder, status=500):
    class Handler(places.WithRanges):
        def parse_request(self):
            if not super().parse_request():
                return False
            if is_failing := storage.fails(self.requestline):
                self.send_response(status)
                self.send_header("Content-Length", "0")
                self.end_headers()
            return not is_failing

    with places.served(Handler, folder) as address:
        yield (storage := Storage(folder, address))


@contextmanager
def ftp(folder, unknown_commands=()):
    class Handler(logins.FTPHandler):
        # With a new port for each transfer, a test would use up the machine's ports, because a
        # closed connection occupies its port for another minute.
        passive_ports = free_ports(8)

        def pre_process_command(self, line, command, argument):
            if command in unknown_commands:
                self.respond("500 Unknown command.")
            elif str(folder) in (argument or "") and storage.fails(line):
                self.respond("451 Local error in processing.")
            else:
                super().pre_process_command(line, command, argument)

    with logins.ftp_server(Handler) as server:
        yield (storage := Storage(folder, f"{server.address}{folder}"))


@contextmanager
def sftp(folder):
    from paramiko import SFTPClient
    from paramiko.sftp import CMD_FSTAT, CMD_NAMES

    send = SFTPClient._async_request

    def request(client, file, kind, *arguments):
        if storage.fails(f"{CMD_NAMES[kind]} {arguments[0]!r}"):
            # OpenSSH answers an invalid handle with the general status "failure".
            return send(client, file, CMD_FSTAT, b"invalid")
        return send(client, file, kind, *arguments)

    with logins.sftp_server() as server, pytest.MonkeyPatch.context() as patch:
        patch.setattr(SFTPClient, "_async_request", request)
        yield (storage := Storage(folder, f"{server.address}{folder}"))


class _Bucket(Storage):
    def __init__(self):
        url = s3.new_folder()
        super().__init__(url.removeprefix("s3://"), url)
        self.fs = s3.client()

    def _upload(self, template, path):
        files = filter(Path.is_file, template.rglob("*"))
        self.fs.pipe({f"{path}/{file.relative_to(template)}": file.read_bytes() for file in files})


@contextmanager
def bucket(_, error="500 InternalError"):
    from moto.moto_server.werkzeug_app import DomainDispatcherApplication as Server

    storage = _Bucket()
    serve = Server.__call__

    def answer(server, request, start_response):
        if not storage.fails(f"{request['REQUEST_METHOD']} {request['RAW_URI']}"):
            return serve(server, request, start_response)
        request["wsgi.input"].read(int(request.get("CONTENT_LENGTH") or 0))
        body = f"<Error><Code>{error.split()[1]}</Code><Message>No</Message></Error>".encode()
        start_response(error, [("Content-Length", str(len(body)))])
        return [] if request["REQUEST_METHOD"] == "HEAD" else [body]

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Server, "__call__", answer)
        # botocore's own retries would hide most faults from the job.
        once = {"config_kwargs": {"retries": {"total_max_attempts": 1}}}
        patch.setitem(fsspec.config.conf, "s3", once)
        yield storage


WRITABLE = {
    "local": local,
    "file": lambda folder: local(folder, "file://"),
    "s3": bucket,
    "ftp": ftp,
    "ftp-without-mlsd": lambda folder: ftp(folder, ("MLSD", "MLST")),
    "sftp": sftp,
}
READABLE = {**WRITABLE, "http": web, "http-202": lambda folder: web(folder, 202)}
