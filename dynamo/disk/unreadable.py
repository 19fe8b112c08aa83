"""Distinguishes transient read errors from corrupt data.

A corrupt copy is replaced, or dropped by an operator. That must not happen to an intact one because
its process had too many open files, or lacked a permission.
"""

import errno
import os

from dynamo.errors import NodeFailed

_TRANSIENT_ERRORS = tuple(
    os.strerror(code)
    for code in (
        *(errno.EMFILE, errno.ENFILE, errno.ENOMEM, errno.EAGAIN),  # resource limits
        *(errno.EACCES, errno.EPERM),
        *(errno.ESTALE, errno.ETIMEDOUT, errno.ENOTCONN),  # network file systems
    )
)


class Unreadable(NodeFailed):
    """A read failed for a reason other than corruption, so the data may be intact.

    The node's components don't catch this error. The driver discards the whole step.
    """


def raise_if_transient(where: object, reason: str) -> None:
    """Raise `Unreadable` if the error message `reason` describes a transient failure.

    The message is matched as a string because the engines provide no error codes.
    """
    if any(text in reason for text in _TRANSIENT_ERRORS):
        remedy = "; raise its limit (`ulimit -n`)" if os.strerror(errno.EMFILE) in reason else ""
        raise Unreadable(f"can't read {where} at present: {reason}{remedy}")
