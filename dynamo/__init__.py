"""A Dynamo-style replicated key-value store.

`Client` connects to a running cluster. It has the methods of `dynamo.store.Store`, and
`dynamo.files` stores files of any size through it. `dynamo.store.MemoryStore`, which the
examples use, needs no cluster. Exceptions such as `Conflict` are in `dynamo.errors`.

To read the source, start with `store.py`.
"""

import sys
from typing import TYPE_CHECKING, Any

if sys.platform == "win32":  # `mapreduce` and both commands import this package first
    raise ImportError(
        "dynamo-mapreduce needs Linux. On Windows, install and run it in WSL: `wsl --install`"
    )

from dynamo.release import VERSION as _VERSION

if TYPE_CHECKING:
    from dynamo.net.client import Client

__version__ = _VERSION
"""The version of this release, as a string."""

__all__ = ["Client"]


def __getattr__(name: str) -> Any:
    # Import the client lazily: every command and server imports this package, but few need it.
    if name != "Client":
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    from dynamo.net.client import Client

    return Client
