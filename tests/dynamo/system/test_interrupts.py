"""Ctrl-C during a call shows one line in a notebook."""

import signal
import socket
import sys
import threading
from collections.abc import Callable, Iterator

import pytest

from dynamo.net.client import Client
from dynamo.system.interrupts import OneLineInterrupt
from mapreduce.cluster.connection import Connection
from tests.support.waiting import DEADLINE_S, wait_until


@pytest.fixture
def silent_address() -> Iterator[str]:
    """Yield the address of a server that accepts connections and never answers."""
    with socket.create_server(("127.0.0.1", 0)) as server:
        yield f"127.0.0.1:{server.getsockname()[1]}"


def in_notebook(call: Callable[[], object]) -> list[str]:
    """Return the lines that IPython prints if Ctrl-C is pressed while `call` waits."""
    main = threading.get_ident()
    began = threading.Event()
    interrupts: list[int] = []

    def is_waiting() -> bool:
        """Return whether the main thread waits for a reply, rather than for a thread to start."""
        frame = sys._current_frames()[main]
        waits = frame.f_code is threading.Condition.wait.__code__
        return waits and frame.f_back.f_code is not threading.Event.wait.__code__

    def interrupt() -> bool:
        signal.pthread_kill(main, signal.SIGINT)
        return bool(interrupts)

    def raise_once(number: int, frame: object) -> None:
        interrupts.append(number)
        if len(interrupts) == 1:
            raise KeyboardInterrupt

    def press() -> None:
        began.wait(DEADLINE_S)
        wait_until(is_waiting, "the call to wait for the server")
        # Repeat the signal, because a signal just before `wait` blocks goes unnoticed.
        wait_until(interrupt, "the interrupt")

    presses = threading.Thread(target=press)
    presses.start()
    before = signal.signal(signal.SIGINT, raise_once)
    try:
        with pytest.raises(KeyboardInterrupt) as caught:
            began.set()
            call()
    finally:
        presses.join()
        signal.signal(signal.SIGINT, before)
    lines: list[str] = caught.value._render_traceback_()  # type: ignore[attr-defined]
    return lines


def test_interrupted_store_call_shows_a_one_line_traceback(silent_address: str) -> None:
    with Client(silent_address) as store:
        assert in_notebook(lambda: store.get("colour")) == ["KeyboardInterrupt"]
        assert in_notebook(lambda: store.put("colour", b"green")) == ["KeyboardInterrupt"]
        assert in_notebook(lambda: list(store.list(""))) == ["KeyboardInterrupt"]


def test_interrupted_master_call_shows_a_one_line_traceback(silent_address: str) -> None:
    masters = Connection(silent_address)
    assert in_notebook(lambda: masters.run_job("wc")) == ["KeyboardInterrupt"]
    masters.close()


def test_one_line_interrupt_shows_notes_and_leaves_other_errors_unchanged() -> None:
    with pytest.raises(KeyboardInterrupt) as caught, OneLineInterrupt():
        raise KeyboardInterrupt("job wc was killed")
    caught.value.add_note("its output was deleted")
    shown = caught.value._render_traceback_()  # type: ignore[attr-defined]
    assert shown == ["KeyboardInterrupt: job wc was killed", "its output was deleted"]

    with pytest.raises(ValueError, match="of the user") as other, OneLineInterrupt():
        raise ValueError("of the user")
    assert not hasattr(other.value, "_render_traceback_")
