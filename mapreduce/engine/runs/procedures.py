"""Sequences of actions inside a state machine, written as generators.

A procedure does no I/O. It asks for some with `result = yield from Request(...)`, and continues
when the driver has answered. So an order that matters, such as "journal, then decide, then
publish", reads from top to bottom, and a simulation can stop it after any action.

>>> class Add(Request[int]): ...
>>> def twice() -> Procedure:
...     print((yield from Add()) + (yield from Add()))
>>> asked = []
>>> procedures = Procedures(asked.append)
>>> procedures.start(twice())
>>> procedures.answer(asked[0], 1)
>>> procedures.answer(asked[1], 2)
3
"""

from collections.abc import Callable, Generator
from typing import Any, Generic, TypeAlias, TypeVar

T = TypeVar("T")

Condition: TypeAlias = Callable[[], object]
Steps: TypeAlias = Generator["Request[Any] | Condition", Any, T]
"""A generator that yields requests, or conditions to wait for, and finally returns a T."""
Procedure: TypeAlias = Steps[None]


class Request(Generic[T]):
    """An action that takes time. The driver answers with a T, or with an error."""

    def __iter__(self) -> Steps[T]:
        result: T = yield self
        return result


class Procedures:
    """Runs the procedures of one state machine, passing each of their requests to `ask`."""

    def __init__(self, ask: Callable[[Request[Any]], None]) -> None:
        self._ask = ask
        self._asking: dict[Request[Any], Procedure] = {}
        self._waiting: dict[Procedure, Condition] = {}

    def __len__(self) -> int:
        return len(self._asking) + len(self._waiting)

    def start(self, procedure: Procedure) -> None:
        self._continue(procedure)

    def answer(self, request: Request[T], result: T, error: Exception | None = None) -> None:
        """Resume the procedure that made `request` with `result`, or raise `error` inside it."""
        self._continue(self._asking.pop(request), result, error)

    def wake(self) -> None:
        """Continue the procedures whose conditions have become true."""
        while due := next((p for p, holds in self._waiting.items() if holds()), None):
            del self._waiting[due]
            self._continue(due)

    def _continue(
        self, procedure: Procedure, result: object = None, error: Exception | None = None
    ) -> None:
        try:
            wanted = procedure.throw(error) if error else procedure.send(result)
        except StopIteration:
            return
        if isinstance(wanted, Request):
            self._asking[wanted] = procedure
            self._ask(wanted)
        else:
            self._waiting[procedure] = wanted


def carry_out(steps: Steps[T], perform: Callable[[Request[Any]], Any]) -> T:
    """Run a procedure synchronously, calling `perform` for each request.

    The procedure must not yield conditions.
    """
    try:
        request = next(steps)
        while True:
            assert isinstance(request, Request)
            try:
                answer = perform(request)
            except Exception as error:
                request = steps.throw(error)
            else:
                request = steps.send(answer)
    except StopIteration as stop:
        result: T = stop.value
        return result
