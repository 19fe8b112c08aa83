"""Tests for error messages and for pickling errors."""

import pickle

import pytest

from dynamo import errors
from dynamo.errors import BatchFailed, ReadOnly, Unreachable
from mapreduce.errors import InputMissing, JobFailed


def test_a_failed_batch_gives_each_reason_once():
    failed = {key: ReadOnly(f"put of {key!r} was refused: n1 is full") for key in "abcd"}
    message = str(BatchFailed("put", {}, {**failed, "e": Unreachable("n2 is down")}))
    assert message.endswith("0 are done: put of 'a' was refused: n1 is full; n2 is down")


@pytest.mark.parametrize(
    "error",
    [
        errors.Conflict("lock", {"n1": 3}, 1),
        errors.QuorumFailed("put", "cart", 2, ["n1"], ["n2", "n3"], 1.5),
        errors.OutcomeUnknown("put", "cart", 0.5),
        errors.FileMissing("/books"),
        errors.IsAFolder("/books is a folder"),
        BatchFailed("put", {"small": None}, {"large": errors.TooLarge("value", 9, 8)}),
        InputMissing("/books", "upload it"),
        JobFailed("words", "failed", "ZeroDivisionError"),
    ],
    ids=lambda error: type(error).__name__,
)
def test_error_keeps_its_message_and_attributes_when_pickled(error):
    copy = pickle.loads(pickle.dumps(error))
    assert type(copy) is type(error)
    assert str(copy) == str(error)
    assert repr(vars(copy)) == repr(vars(error))
