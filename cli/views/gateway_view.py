"""The state of S3 gateways, and the settings for their clients."""

from contextlib import closing

from dynamo import addresses
from dynamo.asgi import VERSION_HEADER
from dynamo.config import ClusterConfig, GatewayConfig
from dynamo.system.threads import ThreadPool

TIMEOUT_S = 2.0

Row = tuple[str, str, str, str, str, str]
"""A gateway's kind, name, address, state, version and details."""


def rows(config: ClusterConfig) -> list[Row]:
    """Probe each S3 gateway and return its row for `mapreduce status`."""
    with ThreadPool(max(1, len(config.gateways)), "probe") as threads:
        states = list(threads.map(_state, config.gateways))
    return [("s3", g.name, g.address, *state) for g, state in zip(config.gateways, states)]


def unanswered(config: ClusterConfig, reason: str) -> list[Row]:
    """Return the gateways' rows for the case that `rows` takes too long."""
    return [("s3", g.name, g.address, "no answer", "", reason) for g in config.gateways]


def _state(gateway: GatewayConfig) -> tuple[str, str, str]:
    """Return a gateway's state, version and details.

    A gateway is up if it answers an unsigned request with S3's AccessDenied error.
    """
    import ssl  # slow to import, and most clusters have no gateway
    from http.client import HTTPConnection, HTTPException, HTTPSConnection

    host, port = addresses.split(gateway.address)
    connection = HTTPConnection(host, port, TIMEOUT_S)
    if gateway.certificate:
        # The certificate need not be verified, because the probe sends no secret.
        unverified = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        unverified.check_hostname = False
        unverified.verify_mode = ssl.CERT_NONE
        connection = HTTPSConnection(host, port, timeout=TIMEOUT_S, context=unverified)
    try:
        with closing(connection):
            connection.request("GET", "/")
            response = connection.getresponse()
            is_gateway = b"<Code>AccessDenied</Code>" in response.read(1000)
    except (OSError, HTTPException) as error:
        return "no answer", "", getattr(error, "strerror", None) or str(error)
    if not is_gateway:
        return "no answer", "", "another program answers there"
    return "up", response.getheader(VERSION_HEADER, ""), gateway.url


def settings(gateway: GatewayConfig, access_key: str, secret: str) -> dict[str, str]:
    """Return the environment variables that point S3 clients at a gateway."""
    return {
        "AWS_ACCESS_KEY_ID": access_key,
        "AWS_SECRET_ACCESS_KEY": secret,
        "AWS_ENDPOINT_URL": gateway.url,
        "AWS_REGION": "us-east-1",
        **({} if gateway.certificate else {"AWS_ALLOW_HTTP": "true"}),
    }
