"""The state of S3 gateways, and the settings for their clients."""

import ssl
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from http.client import HTTPConnection, HTTPException, HTTPSConnection

from dynamo import addresses
from dynamo.config import ClusterConfig, GatewayConfig

TIMEOUT_S = 2.0


def rows(config: ClusterConfig) -> list[tuple[str, str, str, str, str]]:
    """For `mapreduce status`."""
    with ThreadPoolExecutor() as threads:
        problems = list(threads.map(_problem, config.gateways))
    return [
        ("s3", one.name, one.address, "no answer" if problem else "up", problem or one.url)
        for one, problem in zip(config.gateways, problems)
    ]


def _problem(gateway: GatewayConfig) -> str:
    """Why a gateway does not refuse a request without a signature; "" if it does."""
    host, port = addresses.split(gateway.address)
    connection = HTTPConnection(host, port, TIMEOUT_S)
    if gateway.certificate:
        unverified = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)  # the request has no secret
        unverified.check_hostname, unverified.verify_mode = False, ssl.CERT_NONE
        connection = HTTPSConnection(host, port, timeout=TIMEOUT_S, context=unverified)
    try:
        with closing(connection):
            connection.request("GET", "/")
            is_gateway = b"<Code>AccessDenied</Code>" in connection.getresponse().read(1000)
    except (OSError, HTTPException) as error:
        return getattr(error, "strerror", None) or str(error)
    return "" if is_gateway else "another program answers there"


def settings(gateway: GatewayConfig, access_key: str, secret: str) -> dict[str, str]:
    """The environment variables that most clients read."""
    return {
        "AWS_ACCESS_KEY_ID": access_key,
        "AWS_SECRET_ACCESS_KEY": secret,
        "AWS_ENDPOINT_URL": gateway.url,
        "AWS_REGION": "us-east-1",
        **({} if gateway.certificate else {"AWS_ALLOW_HTTP": "true"}),
    }
