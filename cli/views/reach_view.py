"""Which servers can't reach or understand each other, for `status` and the dashboard.

Only servers that answer the command are named. One that is down is out of everybody's reach, and
its own row says so.
"""

from collections.abc import Collection, Iterable, Mapping
from typing import Any

from dynamo import release
from dynamo.values.wording import listed

ADVICE = "check the network and the firewalls"


def node_problem(name: str, statuses: Mapping[str, Mapping[str, Any]]) -> str:
    """Return a message naming the running nodes that the node `name` can't reach, or "".

    >>> n1 = {"members": {"n2": False, "n3": False}}
    >>> print(node_problem("n1", {"n1": n1, "n2": {"address": "10.0.0.6:7401"}}))
    can't reach n2 at 10.0.0.6:7401
    """
    members = statuses[name].get("members", {})
    return _cannot_reach(
        {other: peer["address"] for other, peer in statuses.items() if members.get(other) is False}
    )


def master_problem(name: str, infos: Iterable[Mapping[str, Any]]) -> str:
    """Return a message naming the masters that hear nothing from the master `name`, or "".

    `infos` are the replies to the `leader` call. Masters that have just started are ignored.

    >>> m2 = {"master": "m2", "election": "10.0.0.6:7402", "unheard": ["m1"]}
    >>> print(master_problem("m1", [{"master": "m1", "unheard": []}, m2]))
    can't reach m2 at 10.0.0.6:7402 for the election
    >>> master_problem("m1", [{"master": "m1", "unheard": None}, m2])
    ''
    """
    settled = {info["master"]: info for info in infos if info.get("unheard") is not None}
    missed = {other: info["election"] for other, info in settled.items() if name in info["unheard"]}
    return f"{_cannot_reach(missed)} for the election" if missed and name in settled else ""


def other_release(address: str, infos: Mapping[str, Mapping[str, Any]]) -> str:
    """Describe a protocol mismatch of a master with this client or its peers, or return ""."""
    info = infos.get(address, {})
    if not info:
        return ""
    theirs = {name: info.get("protocols", {}).get(name, 0) for name in release.CLIENT_TO_MASTER}
    version = info.get("version", "")
    if reason := release.mismatch("the master", version, theirs, "this client"):
        return reason
    for name in release.SERVER_TO_MASTER:
        for other in infos.values():
            own, number = (master.get("protocols", {}).get(name) for master in (info, other))
            if own != number:
                return (
                    f"ignores {other['master']}, whose {name} protocol is {number or 'older'}, "
                    f"not {own}: install the same release on all masters"
                )
    return ""


def worker_problem(masters: Collection[str], *, runs: bool) -> str:
    """Explain why a worker on a reachable host is not registered with the leader.

    `runs` is true if the worker's process is known to exist. Workers listen on no port, so
    only a command on the same host can know that.

    >>> print(worker_problem(["10.0.0.5:7400"], runs=True))
    runs, but no master at 10.0.0.5:7400 takes its reports; its log says why
    """
    places = ", ".join(masters)
    if runs:
        return f"runs, but no master at {places} takes its reports; its log says why"
    return f"does not run, or reaches no master at {places}"


def _cannot_reach(addresses: Mapping[str, str]) -> str:
    places = [f"{name} at {address}" for name, address in addresses.items()]
    return f"can't reach {listed(places)}" if places else ""
