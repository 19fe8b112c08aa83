"""Real JSON master and worker processes, and scripted peers that follow the specification.

The scripted peers share no code with the product. They use only sockets and `json`.
"""

import contextlib
import json
import os
import queue
import signal
import socket
import subprocess
import sys
import threading
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from mapreduce.cluster.launch.ports import free_ports
from tests.support.waiting import DEADLINE_S, wait_until

HEARTBEAT_S = 0.2
HOST = "127.0.0.1"
Json = dict[str, Any]

MAP = """#!/usr/bin/env python3
import sys
for line in sys.stdin:
    for word in line.split():
        print(word + "\\t1")
"""
REDUCE = """#!/bin/bash
awk -F '\\t' '{ count[$1] += $2 } END { for (word in count) print word "\\t" count[word] }'
"""
HELD = """#!/bin/bash
echo $PPID >> {name}.held-by
while [ -e {name}.hold ]; do sleep 0.02; done
exec {command} "$@"
"""


class Site:
    """A folder with input, a mapper and a reducer, and the processes that were started in it."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.port = free_master_port()
        self.master: subprocess.Popen[bytes] | None = None
        self.workers: list[subprocess.Popen[bytes]] = []
        self.program("map.py", MAP)
        self.program("reduce.sh", REDUCE)
        (folder / "in").mkdir()
        for number in range(5):
            text = f"to be or not to be, that is n{number}\n" * (number + 1)
            (folder / "in" / f"f{number}").write_text(text)

    def program(self, name: str, text: str) -> None:
        path = self.folder / name
        path.parent.mkdir(exist_ok=True)
        path.write_text(text)
        path.chmod(0o755)

    def start_master(self) -> None:
        self.master = self._start("master", str(self.port))
        wait_until(lambda: "master listens" in self.said("master"), "the master")

    def start_worker(self, number: int = 0) -> subprocess.Popen[bytes]:
        """Start a worker that listens on the master's port plus `number`."""
        number = number or len(self.workers) + 1
        worker = self._start("worker", str(self.port), str(self.port + number))
        self.workers.append(worker)
        return worker

    def _start(self, what: str, *arguments: str) -> subprocess.Popen[bytes]:
        command = [sys.executable, "-m", "dynamo.cli.mapreduce", "json", what, *arguments]
        command += ["--heartbeat", str(HEARTBEAT_S)]
        path = f"{self.folder / 'bin'}{os.pathsep}{os.environ['PATH']}"
        environment = {**os.environ, "PATH": path} if what == "worker" else None
        with (self.folder / f"{what}.log").open("ab") as log:
            return subprocess.Popen(command, stderr=log, cwd=self.folder, env=environment)

    def said(self, what: str) -> str:
        return (self.folder / f"{what}.log").read_text()

    def wait_for(self, text: str, what: str = "master") -> None:
        wait_until(lambda: text in self.said(what), f"{text!r} in {self.said(what)!r}")

    def tell(self, **message: object) -> None:
        tell(self.port, **message)

    def job(self, **changes: object) -> None:
        job: Json = {
            "message_type": "new_master_job",
            "input_directory": "in",
            "output_directory": "out",
            "mapper_executable": "./map.py",
            "reducer_executable": "reduce.sh",
            "num_mappers": 4,
            "num_reducers": 2,
        }
        self.tell(**{**job, **changes})

    def check(self, job: int = 0, output: str = "out") -> None:
        """Check that the reducer output and the output folder match a plain shell pipeline."""
        truth = self.shell("cat in/* | ./map.py | sort | ./reduce.sh | sort")
        assert truth
        assert self.shell(f"cat var/job-{job}/reducer-output/* | sort") == truth
        assert self.shell(f"cat {output}/* | sort") == truth

    def shell(self, command: str) -> bytes:
        environment = {**os.environ, "LC_ALL": "C"}
        return subprocess.check_output(command, shell=True, cwd=self.folder, env=environment)

    def close(self) -> None:
        for process in [*self.workers, *([self.master] if self.master else [])]:
            process.kill()
            process.wait()


@contextlib.contextmanager
def site_in(folder: Path) -> Iterator[Site]:
    site = Site(folder)
    try:
        yield site
    finally:
        site.close()


def free_master_port() -> int:
    """Return a free port, with one free port below for heartbeats and four above for workers."""
    return free_ports(6)[1]


def tell(port: int, **message: object) -> None:
    """Send a message on its own connection, as the specification requires."""
    with socket.create_connection((HOST, port), timeout=DEADLINE_S) as connection:
        connection.sendall(json.dumps(message).encode())


class ScriptedPeer:
    """A peer that listens on a port and queues the messages that it receives.

    The peer reads each connection to its end, so it detects a connection that carries several
    messages or stays open.
    """

    def __init__(self, port: int, listening: bool = True) -> None:
        self.port = port
        self.messages: queue.Queue[Json] = queue.Queue()
        self._ended = threading.Event()
        self._socket = socket.socket()
        self._socket.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        self._socket.bind((HOST, port))
        self._thread = threading.Thread(target=self._listen)
        if listening:
            self.listen()

    def listen(self) -> None:
        self._socket.listen(50)
        self._socket.settimeout(0.05)
        self._thread.start()

    def _listen(self) -> None:
        while not self._ended.is_set():
            with contextlib.suppress(TimeoutError):
                connection, _ = self._socket.accept()
                connection.settimeout(DEADLINE_S)
                with connection, connection.makefile("rb") as stream:
                    self.messages.put(json.loads(stream.read()))

    def next(self, *kinds: str) -> Json:
        """Return the next message, and check that its type is one of `kinds`."""
        message = self.messages.get(timeout=DEADLINE_S)
        assert not kinds or message["message_type"] in kinds, message
        return message

    def close(self) -> None:
        self._ended.set()
        if self._thread.ident:
            self._thread.join()
        self._socket.close()


class ScriptedMaster(ScriptedPeer):
    """A scripted master that listens on `port`, and receives heartbeats on `port - 1`."""

    def __init__(self, port: int, listening: bool = True) -> None:
        super().__init__(port, listening)
        self._udp = socket.socket(type=socket.SOCK_DGRAM)
        self._udp.bind((HOST, port - 1))
        self._udp.settimeout(DEADLINE_S)

    def heartbeat(self) -> Json:
        beat: Json = json.loads(self._udp.recv(4096))
        return beat

    def close(self) -> None:
        super().close()
        self._udp.close()


class ScriptedWorker(ScriptedPeer):
    """A scripted worker that runs a task each time `work` is called.

    The worker sends heartbeats until `silent` is set.
    """

    def __init__(self, master_port: int, port: int, pid: int, listening: bool = True) -> None:
        super().__init__(port, listening)
        self.master_port = master_port
        self.pid = pid
        self.silent = False
        self._beats = threading.Thread(target=self._beat)
        tell(
            master_port,
            message_type="register",
            worker_host="localhost",
            worker_port=port,
            worker_pid=pid,
        )

    def acknowledged(self) -> Json:
        ack = self.next("register_ack")
        self._beats.start()
        return ack

    def _beat(self) -> None:
        beat = json.dumps({"message_type": "heartbeat", "worker_pid": self.pid}).encode()
        with socket.socket(type=socket.SOCK_DGRAM) as udp:
            while not self._ended.wait(HEARTBEAT_S):
                if not self.silent:
                    udp.sendto(beat, (HOST, self.master_port - 1))

    def work(self, folder: Path) -> Json:
        """Run the next task, and report its result to the master."""
        task = self.next("new_worker_job", "new_sort_job")
        self.answer(task, folder)
        return task

    def answer(self, task: Json, folder: Path) -> None:
        assert task["worker_pid"] == self.pid
        if task["message_type"] == "new_sort_job":
            contents = [(folder / f).read_bytes() for f in task["input_files"]]
            lines = sorted(line for content in contents for line in content.splitlines(True))
            (folder / task["output_file"]).write_bytes(b"".join(lines))
            told: Json = {"output_file": task["output_file"]}
        else:
            names = [os.path.basename(f) for f in task["input_files"]]  # noqa: PTH119
            outputs = [f"{task['output_directory']}/{name}" for name in names]
            for source, target in zip(task["input_files"], outputs):
                with (folder / source).open() as stdin, (folder / target).open("w") as stdout:
                    program = folder / task["executable"]
                    subprocess.check_call([program], stdin=stdin, stdout=stdout, cwd=folder)
            told = {"output_files": outputs}
        status = {"message_type": "status", **told, "status": "finished", "worker_pid": self.pid}
        tell(self.master_port, **status)

    def close(self) -> None:
        super().close()
        if self._beats.ident:
            self._beats.join()


def wait_for_exit(process: subprocess.Popen[bytes]) -> int:
    """Wait for a process to exit, and return its exit status."""
    return process.wait(timeout=DEADLINE_S)


def kill(pid: int) -> None:
    os.kill(pid, signal.SIGKILL)
