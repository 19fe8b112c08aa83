"""The identity of a cluster, which keeps its clients and servers away from other clusters.

Each call names the cluster that it is meant for, in its header (`dynamo.net.transport.rpc`); a
server of another one refuses it. This guards against mistakes, such as an address that another
cluster uses by now. It does not authenticate anybody: keys do that, but a copy of a cluster has the
same keys.
"""

import re
from collections.abc import Mapping
from typing import NamedTuple

import dynamo.release as release
from dynamo.errors import Unreachable

_OTHER_VERSION = re.compile(r"uses version (\d+) of the protocol, this one (\d+)")
"""How nodes refuse a frame by its first byte; see `dynamo.net.wire.decode`."""


class Incompatible(Unreachable):
    """The server is up, but is another node than the caller means, belongs to another cluster, or
    has another number for a protocol (`dynamo.release`). It has not carried out the call."""


class Identity(NamedTuple):
    """What a process knows of its cluster. A part that it does not know is "", and matches all.

    >>> shop = Identity("shop", "5f0c")
    >>> [shop.matches(other) for other in (Identity(), Identity("shop"), Identity("shop", "77aa"))]
    [True, True, False]
    """

    name: str = ""
    """As in cluster.ini."""
    id: str = ""
    """`RingState.cluster_id`. Nodes have it on their disks, and clients learn it with the ring."""

    def matches(self, other: "Identity") -> bool:
        return self == other or all(a == b for a, b in zip(self, other) if a and b)

    def __str__(self) -> str:
        return f"{self.name!r} (id {self.id})" if self.id else repr(self.name)


ANY_CLUSTER = Identity()


def check(own: Identity, wanted: Identity) -> None:
    """Raise `Incompatible` if a server of the cluster `own` must refuse a call for `wanted`."""
    if not own.matches(wanted):
        raise Incompatible(
            f"it belongs to the cluster {own}, not to {wanted}; "
            "check the addresses and the `name` in cluster.ini"
        )


def other_node(own: str, wanted: str) -> str:
    """Why the node `own` is `Incompatible` with a call for `wanted`."""
    return f"it is the node {own}, not {wanted}; check where the addresses in cluster.ini lead"


def check_release(version: str, protocols: Mapping[str, int]) -> None:
    """Raise `Incompatible` if a server must refuse a caller that needs these `protocols`."""
    if reason := release.mismatch("the caller", version, protocols, "the server"):
        raise Incompatible(reason)


def refused(address: str, reason: str) -> Incompatible:
    return Incompatible(f"the server at {address} refuses calls: {reason}")


def refusal(address: str, error_name: str, text: str) -> Incompatible | None:
    """The caller's error if an error of the server at `address` says that they are incompatible."""
    if error_name == Incompatible.__name__:
        return refused(address, text)
    if error_name == "CorruptData" and (numbers := _OTHER_VERSION.search(text)):
        theirs = {"client": int(numbers[2])}  # a later release would have refused the header
        who = f"the server at {address}"
        return Incompatible(release.mismatch(who, release.BEFORE_NUMBERS, theirs, "its caller"))
    return None
