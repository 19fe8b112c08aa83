"""What a client says if one node after another could not carry out an operation."""

from dynamo.net.transport.failures import closest
from dynamo.protocol.messages import ErrorReason, ErrorReply


def test_the_attempt_that_most_replicas_answered_is_told_and_none_are_added_up() -> None:
    told = None
    attempts = [(("n1",), ("n2", "n3")), (("n2", "n4"), ("n5",)), (("n3",), ("n1", "n2"))]
    for answered, silent in attempts:
        failed = ErrorReply(1, ErrorReason.QUORUM, "", 3, answered, silent, after_s=1.0)
        told = closest(told, failed, after_s=6.0)
    assert told is not None
    assert (told.answered, told.silent, told.after_s) == (*attempts[1], 6.0)
