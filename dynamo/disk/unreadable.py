"""Tells a read that has failed for a passing reason from one that has found corrupt data.

A corrupt copy is replaced, or dropped by an operator. That must not happen to an intact one because
its process had too many open files, or lacked a permission.
"""

import errno
import os

from dynamo.errors import NodeFailed

_NO_FAULT_OF_THE_DATA = tuple(
    os.strerror(code)
    for code in (
        *(errno.EMFILE, errno.ENFILE, errno.ENOMEM, errno.EAGAIN),  # limits
        *(errno.EACCES, errno.EPERM),
        *(errno.ESTALE, errno.ETIMEDOUT, errno.ENOTCONN),  # disks on a network
    )
)


class Unreadable(NodeFailed):
    """A read has failed, and says nothing about the data. No component of a node handles this: the
    driver discards the step."""


def raise_if_passing(where: object, reason: str) -> None:
    """Raise `Unreadable` if `reason`, the text of a failed read, blames something else than the
    data. The engines give only a text."""
    if any(text in reason for text in _NO_FAULT_OF_THE_DATA):
        remedy = "; raise its limit (`ulimit -n`)" if os.strerror(errno.EMFILE) in reason else ""
        raise Unreadable(f"can't read {where} at present: {reason}{remedy}")
