"""On a signal, a command cleans up and then exits with that signal, as shells expect."""

import os
import pty
import signal
import subprocess
import sys
import threading
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from dynamo.cli.store import file_transfer
from dynamo.config import load
from dynamo.files import CHUNK_BYTES
from dynamo.store import MemoryStore
from dynamo.system import shutdown
from mapreduce.cluster.launch.cluster_processes import ClusterProcesses
from mapreduce.cluster.launch.loopback import write_config
from mapreduce.cluster.launch.ports import free_ports
from mapreduce.runners.cluster import transfers
from tests.support.waiting import DEADLINE_S, wait_until

pytestmark = pytest.mark.slow

JOB = """
import time
from mapreduce import Mapper

class MyMapper(Mapper):
    def map(self, key, value):
        time.sleep(float(self.context.params["seconds"]))
        yield value, 1
"""


@pytest.fixture
def start(tmp_path: Path) -> Iterator[Callable[..., "subprocess.Popen[str]"]]:
    """Yield a function that starts a command beside a job file, with a private TMPDIR."""
    (tmp_path / "tmp").mkdir()
    (tmp_path / "job.py").write_text(JOB)
    (tmp_path / "in.txt").write_text("a\n")
    started: list[subprocess.Popen[str]] = []

    def start(module: str, *words: str, **options: object) -> "subprocess.Popen[str]":
        pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE, **options}
        command = [sys.executable, "-P", "-m", module, *words]
        environment = {**os.environ, "TMPDIR": str(tmp_path / "tmp")}
        process = subprocess.Popen(command, cwd=tmp_path, env=environment, text=True, **pipes)
        started.append(process)
        return process

    yield start
    for process in started:
        process.kill()
        process.communicate()


def job(seconds: float) -> list[str]:
    words = ["run", "job.py", "in.txt", "-o", "out", "--reducers", "0"]
    return ["dynamo.cli.mapreduce", *words, "--set", f"seconds={seconds}"]


def wait_for_task(folder: Path) -> None:
    wait_until(lambda: list(folder.glob("out/_temporary/*/*")), "a task that writes")


@pytest.mark.max_cases(slow=1)
@pytest.mark.parametrize("number", shutdown.SIGNALS)
def test_job_stopped_by_a_signal_cleans_up_and_can_run_again(
    tmp_path: Path, start, number: int
) -> None:
    running = start(*job(seconds=60))
    wait_for_task(tmp_path)
    running.send_signal(number)
    running.send_signal(number)  # the `timeout` command also sends its signal twice
    _, errors = running.communicate(timeout=DEADLINE_S)
    assert running.returncode == (1 if number == signal.SIGINT else -number)
    assert errors.strip() == "Aborted!"
    assert not (tmp_path / "out").exists()
    assert list((tmp_path / "tmp").iterdir()) == []
    again = start(*job(seconds=0))
    assert "succeeded" in again.communicate(timeout=DEADLINE_S)[1]
    assert (tmp_path / "out" / "part-00000").read_text() == "a\t1\n"


@pytest.mark.long
def test_closing_the_terminal_stops_a_job_and_removes_its_files(tmp_path: Path, start) -> None:
    terminal, its_end = pty.openpty()
    script = "import os, sys, fcntl, termios; fcntl.ioctl(0, termios.TIOCSCTTY, 0); "
    script += "os.execv(sys.executable, [sys.executable, '-P', '-m', *sys.argv[1:]])"
    running = subprocess.Popen(
        [sys.executable, "-c", script, *job(seconds=60)],
        cwd=tmp_path, env={**os.environ, "TMPDIR": str(tmp_path / "tmp")},
        stdin=its_end, stdout=its_end, stderr=its_end, start_new_session=True,
    )  # fmt: skip
    os.close(its_end)
    try:
        wait_for_task(tmp_path)
        os.close(terminal)
        assert running.wait(DEADLINE_S) == -signal.SIGHUP
    finally:
        running.kill()
        running.wait()
    assert not (tmp_path / "out").exists()
    assert list((tmp_path / "tmp").iterdir()) == []


def test_job_under_nohup_survives_sighup(tmp_path: Path, start) -> None:
    running = start(
        *job(seconds=1), preexec_fn=lambda: signal.signal(signal.SIGHUP, signal.SIG_IGN)
    )
    wait_for_task(tmp_path)
    running.send_signal(signal.SIGHUP)
    assert "succeeded" in running.communicate(timeout=DEADLINE_S)[1]
    assert running.returncode == 0


def test_sigterm_during_up_stops_the_starting_servers(tmp_path: Path, start) -> None:
    one, other = free_ports(2)
    path = tmp_path / "cluster.ini"
    nodes = f"[node n1]\naddress = 127.0.0.2:{one}\n[node n2]\naddress = 127.0.0.3:{other}\n"
    path.write_text(f"[cluster]\ntrusted_network = yes\n{nodes}")
    starting = start("dynamo.cli.mapreduce", "up", "--host", "127.0.0.2")  # n1 waits for n2
    cluster = ClusterProcesses(load(path))
    wait_until(cluster.running, "a server")
    (process,) = cluster.running().values()
    starting.send_signal(signal.SIGTERM)
    starting.communicate(timeout=DEADLINE_S)
    assert starting.returncode == -signal.SIGTERM
    assert not process.alive
    assert cluster.running() == {}


@pytest.mark.long
def test_server_exits_cleanly_on_sighup(tmp_path: Path, start) -> None:
    write_config(tmp_path, nodes=1, masters=0, workers=0)
    server = start("dynamo.cli.dynamo", "serve", "n1")
    assert server.stdout is not None
    assert "answers" in server.stdout.readline()
    server.send_signal(signal.SIGHUP)
    server.communicate(timeout=DEADLINE_S)
    assert server.returncode == 0


def test_an_upload_that_is_interrupted_leaves_nothing(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    told: list[threading.Event] = []

    class Noted(threading.Event):
        def __init__(self) -> None:
            super().__init__()
            told.append(self)

    class Interrupting(MemoryStore):
        def multi_put(self, items, **options):
            os.kill(os.getpid(), signal.SIGINT)
            assert told[0].wait(DEADLINE_S)
            return super().multi_put(items, **options)

    monkeypatch.setattr(transfers, "Event", Noted)
    (tmp_path / "large").write_bytes(bytes(40 * CHUNK_BYTES))
    store = Interrupting()
    with shutdown.held_back(), pytest.raises(KeyboardInterrupt):
        signal.signal(signal.SIGINT, interrupt_once())
        transfers.upload(
            store, file_transfer.plan_uploads([str(tmp_path / "large")], "/x", recursive=False)
        )
    assert list(store.list("")) == []


def interrupt_once() -> Callable[[int, object], None]:
    """Return a handler that raises KeyboardInterrupt only once, like the commands' handler."""
    numbers = iter([signal.SIGINT])

    def interrupt(_number: int, _frame: object) -> None:
        if next(numbers, None):
            raise KeyboardInterrupt

    return interrupt


def test_held_back_defers_a_signal_until_the_block_ends() -> None:
    before = signal.signal(signal.SIGINT, signal.default_int_handler)  # SIGINT may be ignored
    done = False
    with pytest.raises(KeyboardInterrupt), shutdown.held_back() as waiting:
        signal.raise_signal(signal.SIGINT)
        assert waiting == [signal.SIGINT]
        done = True
    assert done
    assert signal.signal(signal.SIGINT, before) is signal.default_int_handler
