"""The clients of a cluster: `Client` for its data, `admin` and `inspect` for its nodes."""

from dynamo.net.client.client import Client

__all__ = ["Client"]
