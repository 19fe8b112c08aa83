"""The load notices a store that breaks its promises, and leaves nothing in one that keeps them."""

from random import Random

import pytest

from dynamo.store import MemoryStore, Written
from tests.dynamo.file_system.file_systems import collected
from tests.soak.calls import Calls, Wrong
from tests.soak.load import Files, Keys


class Forgetful(MemoryStore):
    """A store that acknowledges some deletes and does not do them."""

    def delete(self, key: str, **options: object) -> Written:
        if key.endswith("7"):
            return Written(self.locate(key))
        return super().delete(key, **options)


@pytest.fixture(autouse=True)
def small_files(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Files, "LARGEST_BYTES", 1000)


def soaked(store: MemoryStore, calls: Calls) -> None:
    for program in (Keys(store, calls, Random(1), "a"), Files(store, calls, Random(1))):
        for _ in range(100):
            program.step()
        program.end()


def test_in_a_store_that_keeps_its_promises_nothing_is_wrong_and_nothing_left() -> None:
    store, calls = MemoryStore(), Calls()
    soaked(store, calls)
    assert list(collected(store).list("")) == []
    assert calls.counts["late reads"] == 0
    assert min(calls.counts[what] for what in ("puts", "gets", "deletes", "files")) > 20


def test_a_deleted_key_that_is_there_is_wrong(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("tests.soak.calls.SETTLE_S", 0.0)
    with pytest.raises(Wrong, match=r"soak:a:\d*7 is \(b.* and was to be \(\)"):
        soaked(Forgetful(), Calls())
