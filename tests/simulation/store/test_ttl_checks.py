"""Tests of the expiry checker on small handwritten histories."""

from dynamo.disk.contract import EXPIRIES
from dynamo.simulation import ttl_checks
from dynamo.simulation.history import History, Operation
from dynamo.simulation.writes import Violation
from dynamo.values.versions import Dot, Siblings, Version


class ExpiryHistory:
    """A history with a value that expires at time 10, and a get from `began` to `ended`."""

    def __init__(self, shown: bytes | None, began: float = 8.0, ended: float = 9.0) -> None:
        self.history = History()
        put = Operation("put", "key", b"1", ttl_s=10.0)
        self.history.begin(put, 0.0, 0.0)
        version = Version(Dot("a", 1), shown, put.written_at, put.expires_at)
        get = Operation("get", "key", siblings=Siblings({"a": 1}, (version,)))
        self.history.begin(get, began, 0.0)
        get.ended_at, get.succeeded = ended, True

    @property
    def rules(self) -> list[str]:
        return [violation.rule for violation in ttl_checks.check(self.history)]


def test_returning_an_expired_value_is_a_violation() -> None:
    assert ExpiryHistory(b"1").rules == []
    assert ExpiryHistory(b"1", 9.5, 10.5).rules == []
    assert ExpiryHistory(b"1", 10.0, 10.5).rules == ["expired value"]
    assert ExpiryHistory(b"1", 5000.0, 5001.0).rules == ["expired value"]


def test_hiding_a_value_before_its_expiry_is_a_violation() -> None:
    assert ExpiryHistory(None, 10.0, 11.0).rules == []
    assert ExpiryHistory(None, 9.5, 10.5).rules == []
    assert ExpiryHistory(None).rules == ["hidden value"]


def test_expiry_errors_are_tolerated_only_while_a_clock_is_wrong() -> None:
    late, early = ExpiryHistory(b"1", 20.0, 21.0), ExpiryHistory(None)
    late.history.clocks.set("n1", 20.5, -60.0)
    early.history.clocks.set("n1", 2.0, 60.0)
    assert late.rules == early.rules == []
    late.history.clocks.set("n1", 20.5, 0.0)
    early.history.clocks.set("n1", 3.0, 0.0)
    assert late.rules == []  # at 20.5 the clock showed both the wrong and the correct time
    assert early.rules == ["hidden value"]


def test_leftover_record_of_an_ephemeral_value_is_a_violation() -> None:
    history = History()
    assert leftovers(history, {b"v\x00\x01other": b""}) == []
    [violation] = leftovers(history, {b"v\x00\x01key~1": b""})
    assert violation == Violation(
        "leftover", "key~1", "n1 still has b'v\\x00\\x01key~1' on its disk"
    )


def test_a_delete_may_leave_a_tombstone_but_no_expiry_entry() -> None:
    history = History()
    history.begin(Operation("delete", "key~1"), 0.0, 0.0)
    assert leftovers(history, {b"v\x00\x01key~1": b""}) == []
    assert len(leftovers(history, {EXPIRIES[0] + b"key~1": b""})) == 1


def leftovers(history: History, disk: dict[bytes, bytes]) -> list[Violation]:
    return list(ttl_checks.leftovers(history, ["key~1"], {"n1": disk}))
