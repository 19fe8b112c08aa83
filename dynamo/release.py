"""The version of this release, and the numbers of its protocols.

Two releases from `OLDEST_PEER` on work together where their numbers are equal:

    protocol  between                   also covers
    client    any program and a node    files in the store, the placement of keys on the ring
    node      two nodes                 records of copies, hash trees, gossip
    job       a program and a master    specifications and records of jobs, pickled code
    worker    masters and workers       tasks, the shuffle, journals, the cache, Raft

Nodes forward the requests of clients, so two nodes need equal `client` and `node` numbers. Likewise
masters and workers need equal `job` and `worker` numbers. A worker and its child processes are one
installation, and need none. Each call names the numbers that it needs, and a server with others
refuses it (`dynamo.net.transport.rpc`). Plain zerorpc clients name none, and are not checked.

**When to raise a number.** `tests/protocols` compares the messages, the shared records and the
signatures of calls with a recorded copy for each number. Its failure names the number to raise.

- You may add a field with a default to a `msgspec.Struct`; to one with `array_like`, only at the
  end. An older release ignores the field, and drops it from whatever it forwards or stores again.
  So the default must always give a correct result. If it doesn't, as for an option that changes
  the output of a job, raise the number although the test passes.
- Any other change needs a new number: a field that is removed, renamed, moved or required, another
  type or default, a new message, task, call, argument or member of an enum. So does a new field of
  a `NamedTuple`, which msgspec would refuse, or of a value whose bytes are hashed or compared.
- But an addition needs no new number if a test with the real earlier release shows that both sides
  stay correct without it. Name that test in `tests/protocols/additions.py`. The newer side must ask
  whether the other has the addition, not which version it runs.

**What no test can see.** Raise the number yourself if you change

- the meaning or the unit of a field, or the order in which messages must arrive;
- the contents of something that is declared as `bytes`, `str` or a plain `dict`, such as the pieces
  of the shuffle (`worker`) or the decisions in Raft (`worker`), or the names of keys in the store;
- a hash, for other keys than the few samples in the record;
- the name, module or attributes of a class or function of ours that the pickle of a job can refer
  to, such as the operations of a `Dataset`, or the steps that a pipeline compiles to (`job`).

A new number keeps running processes apart, and a new `worker` number restarts half-done runs. Data
that an earlier release has stored must still be readable, except for the pieces of the shuffle.

**How to record.** Raise the number below, run `python -m tests.protocols.record`, and commit the
files that it writes. Run it before each release too, so that added fields are protected from then
on. If no release has had the current number yet, keep the number and add `--unreleased`.
"""

import re
from collections.abc import Iterable, Mapping

VERSION = "0.10.0.dev0"
"""This release's version. pyproject.toml reads it from here."""

PROTOCOLS = {"client": 14, "node": 14, "job": 22, "worker": 22}
"""The current number of each protocol."""

# The protocols that each kind of connection needs.
CLIENT_TO_NODE = ("client",)
NODE_TO_NODE = ("client", "node")
CLIENT_TO_MASTER = ("job",)
SERVER_TO_MASTER = ("job", "worker")

OLDEST_PEER = "0.8.0"
"""The oldest release whose clients and servers work with this one, whatever their numbers are."""
UPGRADE_WITH_STOP = (
    "upgrade its programs, and its cluster with a stop (`mapreduce down`, then the new release's "
    "`mapreduce up`), which keeps all data; see docs/operating/upgrading.md"
)


def numbers(protocols: Iterable[str]) -> dict[str, int]:
    """Return this release's number for each of `protocols`."""
    return {name: PROTOCOLS[name] for name in protocols}


def too_old(who: str, version: str) -> str:
    """Return an error message if the peer `who` runs a release before `OLDEST_PEER`, else "".

    An empty `version` stands for a peer that is too old to report its version.

    >>> [bool(too_old("n1", version)) for version in ("", "0.7.0", "0.8.0", "0.10.0.dev0")]
    [True, True, False, False]
    """
    if version and not () < _major_and_minor(version) < _major_and_minor(OLDEST_PEER):
        return ""
    return (
        f"{who} runs dynamo-mapreduce {version or 'of an early version'}, but {VERSION} works only "
        f"with {OLDEST_PEER} and later: {UPGRADE_WITH_STOP}"
    )


def _major_and_minor(version: str) -> tuple[int, ...]:
    return tuple(map(int, re.findall(r"[0-9]{1,9}", version)[:2]))


def mismatch(who: str, version: str, theirs: Mapping[str, int], me: str) -> str:
    """Return an error message if a peer is too old or has other protocol numbers, else "".

    The peer runs `version` and has the numbers `theirs`, where 0 means unknown. The message
    calls the peer `who`, and this process `me`.
    """
    if reason := too_old(who, version):
        return reason
    differences = [
        f"the {name} protocol is {number or 'older'} for {who} "
        f"and {PROTOCOLS.get(name, 'unknown')} for {me}"
        for name, number in theirs.items()
        if number != PROTOCOLS.get(name)
    ]
    if not differences:
        return ""
    return (
        f"{who} runs dynamo-mapreduce {version} and {me} runs {VERSION}, which don't work "
        f"together: {', '.join(differences)}; install the same release on both, or releases for "
        "which `mapreduce --version` shows equal numbers"
    )
