"""Ctrl-C during a call shows one line in a notebook."""

import signal
import socket
import sys
import threading
import time
from collections.abc import Callable, Iterator

import pytest

from dynamo.interrupts import OneLineInterrupt
from dynamo.net.client import Client
from mapreduce.cluster.connection import Connection
from tests.waiting import DEADLINE_S, wait_until


@pytest.fixture
def silent_address() -> Iterator[str]:
    """A server that accepts connections and never answers."""
    with socket.create_server(("127.0.0.1", 0)) as server:
        yield f"127.0.0.1:{server.getsockname()[1]}"


def in_notebook(call: Callable[[], object]) -> list[str]:
    """What IPython prints if Ctrl-C is pressed while `call` waits."""
    main = threading.get_ident()
    began = threading.Event()

    def is_waiting() -> bool:
        return sys._current_frames()[main].f_code is threading.Condition.wait.__code__

    def press() -> None:
        began.wait(DEADLINE_S)
        wait_until(is_waiting, "the call to wait for the server")
        time.sleep(0.05)  # `wait` blocks a moment later, and a signal before that goes unnoticed
        signal.pthread_kill(main, signal.SIGINT)

    presses = threading.Thread(target=press)
    presses.start()
    before = signal.signal(signal.SIGINT, signal.default_int_handler)  # a shell may ignore it
    try:
        with pytest.raises(KeyboardInterrupt) as caught:
            began.set()
            call()
    finally:
        signal.signal(signal.SIGINT, before)
    presses.join()
    lines: list[str] = caught.value._render_traceback_()  # type: ignore[attr-defined]
    return lines


def test_an_interrupted_call_to_the_store_is_one_line(silent_address: str) -> None:
    with Client(silent_address) as store:
        assert in_notebook(lambda: store.get("colour")) == ["KeyboardInterrupt"]
        assert in_notebook(lambda: store.put("colour", b"green")) == ["KeyboardInterrupt"]
        assert in_notebook(lambda: list(store.list(""))) == ["KeyboardInterrupt"]


def test_an_interrupted_call_to_the_masters_is_one_line(silent_address: str) -> None:
    masters = Connection(silent_address)
    assert in_notebook(lambda: masters.run_job("wc")) == ["KeyboardInterrupt"]
    masters.close()


def test_notes_are_shown_and_other_errors_are_not_changed() -> None:
    with pytest.raises(KeyboardInterrupt) as caught, OneLineInterrupt():
        raise KeyboardInterrupt("job wc was killed")
    caught.value.add_note("its output was deleted")
    shown = caught.value._render_traceback_()  # type: ignore[attr-defined]
    assert shown == ["KeyboardInterrupt: job wc was killed", "its output was deleted"]

    with pytest.raises(ValueError, match="of the user") as other, OneLineInterrupt():
        raise ValueError("of the user")
    assert not hasattr(other.value, "_render_traceback_")
