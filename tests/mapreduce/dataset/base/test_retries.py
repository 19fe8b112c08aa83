"""`retries` repeats individual calls, and `on_error="reject"` drops only the failing items."""

import asyncio
import contextlib
import itertools
import json
import random
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from mapreduce import Dataset, context, per_process
from mapreduce.dataset.base import retries
from mapreduce.engine.usercode import awaiting
from mapreduce.engine.usercode.isolation.per_process import new_scope
from mapreduce.errors import JobError, JobFailed
from tests.support.waiting import DEADLINE_S

pytestmark = pytest.mark.slow

sync_and_async = pytest.mark.parametrize("is_async", [False, True], ids=["sync", "async"])


@pytest.fixture(autouse=True)
def short_delays(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(retries, "FIRST_DELAY_S", 1e-6)


def numbers(count: int = 4) -> Dataset[int]:
    return Dataset.range(count, per_task=count)


def maybe_async(function: Any, is_async: bool) -> Any:
    async def awaited(argument):
        await asyncio.sleep(0)
        return function(argument)

    return awaited if is_async else function


def log(path: Path, value: Any) -> None:
    with path.open("a") as file:
        print(json.dumps(value), file=file)


def lines_of(*paths: Path) -> list[Any]:
    return [json.loads(line) for path in sorted(paths) for line in path.read_text().splitlines()]


def run(dataset: Dataset[Any], folder: Path, **options: Any) -> tuple[list[Any], list[Any]]:
    """Return the items and the reject records of a dataset."""
    output = folder / "out"
    options = {"runner": "inline", "overwrite": True, **options}
    dataset.write(output, format="pickle", rejects=True, **options)
    items = Dataset.read(output, format="pickle").collect(runner="inline")
    return items, lines_of(*output.glob("_rejected-*"))


@sync_and_async
def test_retries_and_reject_record_receive_the_unmodified_item(
    is_async: bool, tmp_path: Path
) -> None:
    def invert(values):
        log(tmp_path / "calls", values)
        if not (value := values.pop()):
            raise ValueError("zero \udc80")
        return 1 / value

    pairs = Dataset.from_items([("a", [2]), ("b", [0])], per_task=2)
    inverted = pairs.map_values(maybe_async(invert, is_async), retries=2, on_error="reject")
    record = {"reason": "ValueError", "message": "zero \\udc80", "item": ["b", [0]]}
    assert run(inverted, tmp_path) == ([("a", 0.5)], [record])
    assert lines_of(tmp_path / "calls") == [[2], [0], [0], [0]]


def test_retry_delays_double_up_to_a_limit_and_leave_random_state_alone(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    delays: list[float] = []
    monkeypatch.setattr(retries, "FIRST_DELAY_S", 1.0)
    monkeypatch.setattr(retries, "time", SimpleNamespace(sleep=delays.append))

    def draws(count: int) -> list[float]:
        random.seed(1)
        drawn = numbers().map(lambda n: 1 / n + random.random(), retries=count, on_error="reject")
        return drawn.collect(runner="inline")

    assert draws(7) == draws(0)
    for delay, limit in zip(delays, [1, 2, 4, 8, 16, 30, 30], strict=True):
        assert 0.75 * limit <= delay < limit


@sync_and_async
def test_exhausted_retries_fail_the_task_by_default(is_async: bool) -> None:
    with pytest.raises(ZeroDivisionError, match="at the item 0"):
        numbers().map(maybe_async(lambda n: 1 / n, is_async), retries=1).collect(runner="inline")


@pytest.mark.parametrize("form", ["list", "async", "arrow", "numpy", "pandas"])
def test_failing_batch_is_retried_and_then_bisected(form: str, tmp_path: Path) -> None:
    is_list = form in ("list", "async")

    def check(batch):
        values = [row["n"] for row in batch] if is_list else [int(str(n)) for n in batch["n"]]
        log(tmp_path / "calls", values)
        if 2 in values:
            raise KeyError
        return batch

    rows: Any = numbers().map(lambda n: {"n": n})
    function = maybe_async(check, form == "async")
    checked = rows.map_batches(
        function, format="list" if is_list else form, retries=1, on_error="reject"
    )
    items, rejects = run(checked, tmp_path)
    assert items == [{"n": 0}, {"n": 1}, {"n": 3}]
    assert [record["item"] for record in rejects] == [{"n": 2}]
    whole = [0, 1, 2, 3]
    assert lines_of(tmp_path / "calls") == [whole, whole, [0, 1], [2, 3], [2], [2], [3]]


def test_items_yielded_by_a_failed_call_are_discarded() -> None:
    def refill(n):
        row = [n]
        yield row
        row[0] = 2 // n
        yield row

    async def refill_async(n):
        for row in refill(n):
            yield row

    for function in refill, refill_async, maybe_async(refill, True):
        rows = numbers(2).flat_map(function, on_error="reject")
        assert rows.collect(runner="inline") == [[1], [2]]


@per_process
def missing_model():
    raise OSError("no model")


class MissingModel:
    def __init__(self):
        raise OSError("no model")

    def __call__(self, batch):
        return batch


def wrap_error(_):
    try:
        missing_model()
    except OSError as error:
        raise LookupError from error


async def cancel(_):
    raise asyncio.CancelledError


REJECT: dict[str, Any] = {"on_error": "reject"}
FATAL = {
    "before": (numbers().map(lambda n: 1 / n).map(str, **REJECT), ZeroDivisionError),
    "after": (numbers().flat_map(range, **REJECT).map(lambda n: 1 / n), ZeroDivisionError),
    "per_process": (numbers().map(lambda n: n or missing_model(), **REJECT), OSError),
    "wrapped": (numbers().map(wrap_error, **REJECT), LookupError),
    "constructor": (numbers().map_batches(MissingModel, **REJECT), OSError),
    "memory": (numbers().map(lambda n: n or bytes(1 << 62), **REJECT), MemoryError),
    "cancelled": (numbers().map(cancel, **REJECT), asyncio.CancelledError),
    "not iterable": (numbers().flat_map(lambda n: n and [n], **REJECT), TypeError),
    "not a pair": (numbers().map(lambda n: n and (n, n)).map_values(str, **REJECT), JobError),
}


@pytest.mark.parametrize("name", FATAL)
def test_setup_and_unrelated_errors_fail_task_despite_on_error_reject(name: str) -> None:
    dataset, error = FATAL[name]
    with pytest.raises(error):
        dataset.collect(runner="inline")


def test_invalid_retries_and_on_error_arguments_are_refused() -> None:
    with pytest.raises(JobError, match="retries must be a whole number"):
        numbers().map(str, retries=-1)
    with pytest.raises(JobError, match="on_error must be one of fail, reject"):
        numbers().map_batches(list, on_error="skip")
    with pytest.raises(JobError, match="only with a function"):
        numbers().filter("value > 1", **REJECT)


def test_operation_that_rejects_every_item_fails_and_keeps_old_output(tmp_path: Path) -> None:
    run(numbers(), tmp_path)
    # The job must fail even though one task has no items, and an earlier `map(lambda)` succeeds.
    some = Dataset.range(3).filter(bool).map(lambda n: n, **REJECT)
    with pytest.raises(JobFailed, match=r"map\(lambda\) #2 has rejected every item.*typo"):
        run(some.map(lambda n: n.typo, **REJECT).count_by().sort(), tmp_path)
    assert Dataset.read(tmp_path / "out", format="pickle").count(runner="inline") == 4


def test_empty_input_or_output_does_not_count_as_rejecting_every_item() -> None:
    nothing = numbers().filter(lambda n: 1 / n < 0, **REJECT).map(lambda n: n.typo, **REJECT)
    assert nothing.collect(runner="inline") == []


@pytest.mark.max_cases(slow=2)
@pytest.mark.parametrize("per_task", [None, 2, 50])
def test_take_reads_past_the_rejected_items(per_task: int | None) -> None:
    late = Dataset.range(40, per_task=20).map(lambda n: n // (n > 30), per_task=per_task, **REJECT)
    assert late.take(1, runner="inline") == [31]


def test_rejects_print_one_traceback_and_counts_without_secrets(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    secret = "open-sesame"

    def fetch(n):
        if n % 2:
            raise ConnectionError(f"503 for ?key={secret}")
        return n

    fetched = Dataset.range(8).map(fetch, **REJECT)
    items, rejects = run(fetched, tmp_path, runner="local", processes=2, env={"KEY": secret})
    assert items == [0, 2, 4, 6]
    assert [record["message"] for record in rejects] == ["503 for ?key=***"] * 4
    printed = capsys.readouterr().err
    assert printed.count("raise ConnectionError") == 1
    assert "rejected: ConnectionError 4" in printed
    assert secret not in printed


@pytest.mark.max_cases(slow=1)
@pytest.mark.parametrize("per_task", [None, 2])
def test_reuse_reruns_only_tasks_that_rejected_every_item(
    per_task: int | None,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    def fetch(n):
        print("call", n)
        # An attribute on `json` simulates a service outage, because reuse ignores library state.
        if n == 0 or (n in (2, 3) and hasattr(json, "is_down")):
            raise ConnectionError
        return n

    fetched = Dataset.range(6, per_task=2).map(fetch, per_task=per_task, **REJECT).distinct()

    def items_rejects_calls() -> tuple[list[int], ...]:
        items, rejects = run(fetched, tmp_path, reuse=True)
        calls = capsys.readouterr().out.split()[1::2]
        return sorted(items), sorted(row["item"] for row in rejects), sorted(map(int, calls))

    with monkeypatch.context() as outage:
        outage.setattr(json, "is_down", True, raising=False)
        assert items_rejects_calls() == ([1, 4, 5], [0, 2, 3], [0, 1, 2, 3, 4, 5])
    assert items_rejects_calls() == ([1, 2, 3, 4, 5], [0], [2, 3])
    assert items_rejects_calls() == ([1, 2, 3, 4, 5], [0], [])


@sync_and_async
def test_retries_are_counted_and_shown(is_async, tmp_path, capsys):
    inverses = numbers().map(maybe_async(lambda n: 1 / (n % 2), is_async), retries=3, **REJECT)
    assert inverses.write(tmp_path / "out", runner="inline").counters["retried_calls"] == 6
    assert "rejected: ZeroDivisionError 2\nretried calls: 6\n" in capsys.readouterr().err


def test_rejected_paths_are_saved_as_strings(tmp_path):
    items = Dataset.from_items([1, Path("a"), {"pages": (Path("b"),), Path("c"): {Path("d")}}])
    _, rejects = run(items.map(abs, **REJECT), tmp_path)
    assert [record["item"] for record in rejects] == ["a", {"pages": ["b"], "c": ["d"]}]


def test_other_async_calls_continue_during_a_retry():
    called = set()

    async def ask(number):
        is_first_try = number not in called
        called.add(number)
        if number == 0 and is_first_try:
            raise ConnectionError
        async with asyncio.timeout(DEADLINE_S):
            while number == 0 and len(called) < 100:
                await asyncio.sleep(0)
        return number

    assert numbers(100).map(ask, retries=1, concurrency=2).collect(runner="inline") == [*range(100)]


def test_results_buffered_during_a_retry_are_limited_in_bytes():
    answer = bytes(awaiting.RETRY_BUFFER_BYTES // 50)
    is_full = threading.Event()

    async def ask(number):
        if number == 50:
            is_full.set()
        if number == 0:
            await awaiting.wait_to_retry(0)
            assert await asyncio.to_thread(is_full.wait, DEADLINE_S)
            await awaiting.wait_to_retry(0.05)  # gives an unbounded buffer time to grow
        return answer

    items = itertools.count()
    with new_scope(), contextlib.ExitStack() as ending:
        next(awaiting.mapped(ask, items, 2, ending))
    assert 50 < next(items) <= 51 + 2 * awaiting.AHEAD


@pytest.mark.parametrize("way", ["sync", "async", "thread"])
def test_rejects_of_a_failed_call_are_discarded(way, tmp_path):
    def check(batch):
        if 0 in batch:
            context().reject(0, "zero")
        return [1 / (number - 3) for number in batch if number]

    def in_thread(batch):
        with ThreadPoolExecutor(1) as pool:
            return pool.submit(check, batch).result()

    function = in_thread if way == "thread" else maybe_async(check, way == "async")
    checked = numbers().map_batches(function, retries=2, on_error="reject")
    result = checked.write(tmp_path / "out", rejects=True, max_rejects=2, runner="inline")
    assert result.counters["rejected: zero"] == 1
    assert sorted(row["item"] for row in lines_of(*tmp_path.glob("out/_rejected-*"))) == [0, 3]


@sync_and_async
@pytest.mark.parametrize(
    "retry_on", [TimeoutError, (TimeoutError, EOFError), lambda error: error.args == ("busy",)]
)
def test_only_the_errors_of_retry_on_are_retried(is_async, retry_on, tmp_path):
    def fetch(number):
        log(tmp_path / "calls", number)
        raise TimeoutError("busy") if number else LookupError(404)

    options = {"retries": 2, "retry_on": retry_on, "on_error": "reject"}
    fetched = numbers(3).map(maybe_async(lambda n: n == 2 or fetch(n), is_async), **options)
    assert fetched.collect(runner="inline") == [True]
    assert sorted(lines_of(tmp_path / "calls")) == [0, 1, 1, 1]


def test_other_error_fails_the_job_without_another_attempt(tmp_path):
    def fetch(batch):
        log(tmp_path / "calls", batch)
        raise LookupError(404)

    with pytest.raises(JobFailed, match="LookupError: 404"):
        numbers(2).map_batches(fetch, retries=3, retry_on=TimeoutError).collect(processes=1)
    assert lines_of(tmp_path / "calls") == [[0, 1]]


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"retry_on": TimeoutError}, "add retries=3"),
        ({"retries": 1, "retry_on": [TimeoutError]}, "a tuple of such classes"),
        ({"retries": 1, "retry_on": TimeoutError()}, "must be an exception class"),
        ({"retries": 1, "retry_on": int}, "must be an exception class"),
        ({"retries": 1, "retry_on": asyncio.sleep}, "a plain function"),
    ],
)
def test_invalid_retry_on_is_refused(options, message):
    with pytest.raises(JobError, match=message):
        numbers().map(str, **options)
