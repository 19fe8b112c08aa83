"""Helpers for an authenticated cluster with two S3 gateways, `plain` and `tls`."""

import json
import subprocess
from contextlib import closing, contextmanager
from http.client import HTTPConnection

import boto3
import pytest
from botocore.auth import S3SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.config import Config
from botocore.credentials import Credentials
from botocore.exceptions import ClientError
from click.testing import CliRunner

from dynamo.cli.mapreduce import main
from dynamo.config import load
from dynamo.net.client import Client
from mapreduce.cluster.launch.cluster_processes import ClusterProcesses
from mapreduce.cluster.launch.loopback import write_config
from mapreduce.cluster.launch.ports import free_ports
from tests.support.waiting import DEADLINE_S

MIB = 1 << 20
GATEWAYS = """
[s3 plain]
address = 127.0.0.1:{}
metrics = 127.0.0.1:{}
[s3 tls]
address = 127.0.0.1:{}
certificate = tls.crt
private_key = tls.key
strict_listings = no
"""
CERTIFY = (
    "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2 -subj /CN=tests "
    "-addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=critical,CA:FALSE "
    "-keyout tls.key -out tls.crt"
)


def write_cluster(folder):
    path = write_config(folder, workers=1, slots=1, settings="keys = keys\nfsync = no").path
    path.write_text(path.read_text() + GATEWAYS.format(*free_ports(3)))
    subprocess.run(CERTIFY.split(), cwd=folder, check=True, capture_output=True)
    return load(path)


def boto(url, access_key, secret, verify=None, **options):
    """Return a boto3 client that does not retry requests."""
    config = Config(
        signature_version="s3v4",
        retries={"total_max_attempts": 1},
        read_timeout=DEADLINE_S,
        proxies={},
        **options,
    )
    keys = {"aws_access_key_id": access_key, "aws_secret_access_key": secret}
    return boto3.client("s3", "us-east-1", endpoint_url=url, verify=verify, config=config, **keys)


class Gateways:
    def __init__(self, config):
        self.config = config
        self.folder = config.path.parent
        self.certificate = str(self.folder / "tls.crt")
        self.processes = ClusterProcesses(config)
        self.ann = self.add("ann")

    def command(self, *arguments):
        result = CliRunner().invoke(main, [*map(str, arguments), "--config", str(self.config.path)])
        assert result.exit_code == 0, result.output
        return result.stdout

    def add(self, name, role="user"):
        """Add a user, and return the user's access key and secret."""
        self.command("keys", "add", name, "--role", role, "-o", self.folder / f"{name}.key")
        return self.credentials(name)

    def credentials(self, name, *options):
        settings = json.loads(self.command("keys", "s3", name, *options, "--json"))
        return settings["AWS_ACCESS_KEY_ID"], settings["AWS_SECRET_ACCESS_KEY"]

    def url(self, gateway="plain"):
        return self.config.gateway(gateway).url

    def client(self, gateway="plain", credentials=None, **options):
        keys = credentials or self.ann
        return closing(boto(self.url(gateway), *keys, self.certificate, **options))

    def store(self):
        return Client(self.config.node_addresses.values(), key=self.config.keys / "server.key")

    def process(self, label):
        (found,) = (
            one for server, one in self.processes.running().items() if server.label == label
        )
        return found

    def connection(self):
        return closing(HTTPConnection(self.config.gateway("plain").address, timeout=DEADLINE_S))

    def signed(self, method, target, payload="UNSIGNED-PAYLOAD", headers=()):
        """Sign a request with botocore, and return its headers, the signer and the request."""
        request = AWSRequest(method, self.url() + target, dict(headers))
        signer = S3SigV4Auth(Credentials(*self.ann), "s3", "us-east-1")
        signer.payload = lambda _: payload
        signer.add_auth(request)
        return dict(request.headers), signer, request

    def send(self, method, target, headers=(), body=None):
        """Send an HTTP request, and return the response's status and body."""
        with self.connection() as connection:
            connection.request(method, target, body, dict(headers))
            reply = connection.getresponse()
            return reply.status, reply.read()


@contextmanager
def refused(code):
    with pytest.raises(ClientError) as caught:
        yield
    assert caught.value.response["Error"]["Code"] == code, caught.value


def read(s3, bucket, key, **options):
    return s3.get_object(Bucket=bucket, Key=key, **options)["Body"].read()


def keys_in(s3, bucket, **options):
    pages = s3.get_paginator("list_objects_v2").paginate(Bucket=bucket, **options)
    return [one["Key"] for page in pages for one in page.get("Contents", ())]


def code_of(call, **options):
    try:
        call(**options)
    except ClientError as error:
        return error.response["Error"]["Code"]
    return ""


def one_node(folder, settings=""):
    path = write_config(folder, nodes=1, masters=0, workers=0, settings=settings).path
    path.write_text(f"{path.read_text()}[s3 plain]\naddress = 127.0.0.1:{free_ports(1)[0]}\n")
    return load(path)
