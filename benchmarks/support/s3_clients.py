"""Helpers for the `objects` benchmark: a launcher for our gateway, and a lightweight client."""

from collections.abc import Sequence
from contextlib import closing
from http.client import HTTPConnection
from typing import NamedTuple

from botocore.auth import S3SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

from benchmarks.support.cluster import Running
from dynamo import keyfiles, users
from dynamo.config import load
from dynamo.keyfiles import Role
from dynamo.net.client import inspect
from dynamo.net.transport.sockets import new_key
from dynamo.s3 import credentials
from mapreduce.cluster.launch.cluster_processes import ClusterProcesses
from mapreduce.cluster.launch.ports import free_ports
from mapreduce.cluster.launch.processes import wait_for

REGION = "us-east-1"


class Signed(NamedTuple):
    """A signed request, as the arguments of `HTTPConnection.request`."""

    method: str
    target: str
    body: bytes | None
    headers: dict[str, str]


class Endpoint(NamedTuple):
    """An S3 service. `pids` lists all its server processes, starting with that at `address`."""

    address: str
    access_key: str
    secret: str
    pids: Sequence[int]

    def signed(self, method: str, target: str, body: bytes | None = None) -> Signed:
        request = AWSRequest(method, f"http://{self.address}{target}", data=body)
        S3SigV4Auth(Credentials(self.access_key, self.secret), "s3", REGION).add_auth(request)
        return Signed(method, target, body, dict(request.headers))

    def send(self, requests: Sequence[Signed]) -> bytes:
        """Send the requests in order on one connection, and return the last response body."""
        body = b""
        with closing(HTTPConnection(self.address)) as connection:
            for request in requests:
                connection.request(*request)
                reply = connection.getresponse()
                body = reply.read()
                if reply.status != 200:
                    raise SystemExit(f"{request.method} {request.target}: {reply.status} {body!r}")
        return body


def start_gateway(running: Running) -> Endpoint:
    """Add an S3 gateway to a cluster that uses keys. The gateway stops with the cluster."""
    path, address = running.config.path, f"127.0.0.1:{free_ports(1)[0]}"
    path.write_text(f"{path.read_text()}[s3 g1]\naddress = {address}\n")
    servers = keyfiles.read(keyfiles.of_cluster(running.config.keys))
    users.add(running.client, new_key("ann", Role.USER, cluster=servers.cluster))
    (access_key, secret), key = credentials.issue(running.client, servers, "ann")
    processes, nodes = ClusterProcesses(load(path)), set(running.config.node_addresses.values())
    processes.up(say=lambda line: None)
    wait_for(lambda: inspect.answering(nodes, key) == nodes, 30.0, 0.2)
    found = sorted(processes.running().items(), key=lambda item: item[0].kind != "s3")
    return Endpoint(address, access_key, secret, [process.pid for _, process in found])
