"""HTTP server settings shared by the dashboard and the S3 gateway."""

from collections.abc import Mapping
from typing import Any

VERSION_HEADER = "x-dynamo-version"
"""The response header in which a gateway reports its version to `mapreduce status`."""

PLAIN_HTTP: Mapping[str, Any] = {
    "log_config": None,
    "access_log": False,
    "server_header": False,
    "proxy_headers": False,
    "lifespan": "off",
    "ws": "none",
}
"""Options that make uvicorn serve plain HTTP requests and nothing else.

The access log is off because URLs may contain credentials. Proxy headers are ignored because
any client can forge them.
"""
