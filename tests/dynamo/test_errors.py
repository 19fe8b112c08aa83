"""The messages of errors."""

from dynamo.errors import BatchFailed, ReadOnly, Unreachable


def test_a_failed_batch_gives_each_reason_once():
    failed = {key: ReadOnly(f"put of {key!r} was refused: n1 is full") for key in "abcd"}
    message = str(BatchFailed("put", {}, {**failed, "e": Unreachable("n2 is down")}))
    assert message.endswith("0 are done: put of 'a' was refused: n1 is full; n2 is down")
