"""Runs a mock S3 server in a thread, for this process and its children."""

import logging
import os
import uuid
from functools import cache
from typing import Any

import fsspec


def new_folder() -> str:
    """Return the S3 URL of a new, empty folder."""
    return f"s3://{_bucket()}/{uuid.uuid4().hex}"


@cache
def client() -> Any:
    """Return an S3 file system that shares no cache with the code under test."""
    _bucket()
    return fsspec.filesystem("s3", skip_instance_cache=True)


@cache
def _bucket() -> str:
    """Start an S3 server for the lifetime of this process, and return its bucket's name.

    Clients find the server through the standard AWS environment variables.
    """
    from moto.moto_server.threaded_moto_server import ThreadedMotoServer  # a slow import

    logging.getLogger("werkzeug").setLevel(logging.ERROR)
    server = ThreadedMotoServer(ip_address="127.0.0.1", port=0, verbose=False)
    server.start()
    host, port = server.get_host_and_port()
    os.environ.update(
        AWS_ENDPOINT_URL=f"http://{host}:{port}",
        AWS_ACCESS_KEY_ID="anybody",
        AWS_SECRET_ACCESS_KEY="anything",
        AWS_DEFAULT_REGION="us-east-1",
        AWS_EC2_METADATA_DISABLED="true",
    )
    fsspec.filesystem("s3").mkdir("books")
    return "books"
