"""Tests for the error that a client reports after several coordinators have failed."""

from dynamo.net.transport.failures import closest
from dynamo.protocol.messages import ErrorReason, ErrorReply


def test_quorum_error_reports_only_the_attempt_with_the_most_replies() -> None:
    told = None
    attempts = [(("n1",), ("n2", "n3")), (("n2", "n4"), ("n5",)), (("n3",), ("n1", "n2"))]
    for answered, silent in attempts:
        failed = ErrorReply(1, ErrorReason.QUORUM, "", 3, answered, silent, after_s=1.0)
        told = closest(told, failed, after_s=6.0)
    assert told is not None
    assert (told.answered, told.silent, told.after_s) == (*attempts[1], 6.0)
