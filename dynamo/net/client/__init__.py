"""The clients of a cluster: `Client` for its data, `admin` and `inspect` for its nodes.

Read `client.py` first. It hands each request to `router.py`, which runs in the client's *hub*:
the background thread that owns the sockets (`hub_router.py`).
"""

from dynamo.net.client.client import Client

__all__ = ["Client"]
