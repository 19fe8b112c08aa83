"""Tests servers that listen behind forwarded ports or on IPv6."""

import socket
import socketserver
import threading
from contextlib import ExitStack, contextmanager, suppress

import pytest
from click.testing import CliRunner

from dynamo.cli.mapreduce import main
from dynamo.config import load
from dynamo.errors import ConfigError
from mapreduce.cluster.launch import cluster_keys
from mapreduce.cluster.launch.ports import free_ports
from tests.cli.conftest import done
from tests.support.running import running

JOB = """
from mapreduce import Mapper, Reducer
class MyMapper(Mapper):
    def map(self, key, value):
        yield value, 1
class MyReducer(Reducer):
    def reduce(self, key, values):
        yield key, sum(values)
"""


@contextmanager
def forwarded(public, private):
    """Forward connections from the `public` (host, port) to `private`, like a container's host."""

    def copy(source, target):
        with suppress(OSError):
            while data := source.recv(1 << 16):
                target.sendall(data)
        with suppress(OSError):
            target.shutdown(socket.SHUT_RDWR)

    class Handler(socketserver.BaseRequestHandler):
        def handle(self):
            with suppress(OSError), socket.create_connection(private) as inner:
                back = threading.Thread(target=copy, args=(inner, self.request))
                back.start()
                copy(self.request, inner)
                back.join()

    with socketserver.ThreadingTCPServer(public, Handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.05,)).start()
        try:
            yield
        finally:
            server.shutdown()


def check_line_count_job(folder, text):
    (folder / "cluster.ini").write_text(text + "[worker w1]\nnode = n1\nslots = 1\n")
    (folder / "job.py").write_text(JOB)
    (folder / "lines").write_text("a\nb\na\n")
    config = load(folder / "cluster.ini")
    cluster_keys.create(config.keys, config.name)
    with running(config):
        for command in ("up", "status", "submit job.py lines -o /out", "output job --merged"):
            printed = done(CliRunner().invoke(main, command.split())).stdout
    assert printed.split() == ["a", "2", "b", "1"]


@pytest.mark.long
def test_a_job_runs_on_servers_that_are_called_through_forwarded_ports(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    ports, text = iter(free_ports(12)), "[cluster]\nkeys = keys\n"
    with ExitStack() as stack:
        for server in ("node n1", "node n2", "master m1", "master m2"):
            public, private, election = next(ports), next(ports), next(ports)
            text += f"[{server}]\naddress = 127.0.0.2:{public}\nlisten = 127.0.0.1:{private}\n"
            stack.enter_context(forwarded(("127.0.0.2", public), ("127.0.0.1", private)))
            if "master" in server:
                text += f"election = 127.0.0.2:{election}\n"
                stack.enter_context(forwarded(("127.0.0.2", election), ("127.0.0.1", election)))
        check_line_count_job(tmp_path, text)


@pytest.mark.long
def test_a_job_runs_on_ipv6(tmp_path, monkeypatch):
    try:
        socket.create_server(("::1", 0), family=socket.AF_INET6).close()
    except OSError:
        pytest.skip("no tcp6 here")
    monkeypatch.chdir(tmp_path)
    ports = iter(free_ports(9))
    text = f"[cluster]\nkeys = keys\nui = [::1]:{next(ports)}\n"
    for server in ("node n1", "node n2", "master m1", "master m2"):
        text += f"[{server}]\naddress = [::1]:{next(ports)}\n"
        text += f"election = [::1]:{next(ports)}\n" * ("master" in server)
    check_line_count_job(tmp_path, text)


def loaded(folder, text):
    (folder / "cluster.ini").write_text(text)
    return load(folder / "cluster.ini")


@pytest.mark.parametrize(
    ("written", "meant"),
    [("0.0.0.0", "0.0.0.0:7401"), ("[::]", "[::]:7401"), ("[0::1]:80", "[::1]:80")],
)
def test_listen_setting_defaults_to_the_port_of_the_server_address(tmp_path, written, meant):
    text = f"[cluster]\nkeys = k\n[node a]\naddress = a.example:7401\nlisten = {written}\n"
    assert loaded(tmp_path, text).node("a").listen == meant


def test_listen_setting_rejects_an_interface_name(tmp_path):
    with pytest.raises(ConfigError, match=r":3: listen = .*expected an IP address"):
        loaded(tmp_path, "[node a]\naddress = 127.0.0.1:7401\nlisten = eth0\n")
