"""The soak workloads detect a faulty store, and leave no data behind in a correct store."""

from random import Random

import pytest

from dynamo.store import MemoryStore, Written
from tests.dynamo.file_system.file_systems import collected
from tests.soak.calls import Calls, Wrong
from tests.soak.load import Files, Keys


class Forgetful(MemoryStore):
    """A store that acknowledges some deletes without performing them."""

    def delete(self, key: str, **options: object) -> Written:
        if key.endswith("7"):
            return Written(self.locate(key))
        return super().delete(key, **options)


@pytest.fixture(autouse=True)
def small_files(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Files, "LARGEST_BYTES", 1000)


def run_workloads(store: MemoryStore, calls: Calls) -> None:
    for program in (Keys(store, calls, Random(1), "a"), Files(store, calls, Random(1))):
        for _ in range(100):
            program.step()
        program.end()


@pytest.mark.slow
def test_workloads_pass_on_a_correct_store_and_leave_no_keys() -> None:
    store, calls = MemoryStore(), Calls()
    run_workloads(store, calls)
    assert list(collected(store).list("")) == []
    assert calls.counts["late reads"] == 0
    assert min(calls.counts[what] for what in ("puts", "gets", "deletes", "files")) > 20


def test_workload_detects_a_deleted_key_that_still_exists(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("tests.soak.calls.SETTLE_S", 0.0)
    with pytest.raises(Wrong, match=r"soak:a:\d*7 is \(b.* and was to be \(\)"):
        run_workloads(Forgetful(), Calls())
