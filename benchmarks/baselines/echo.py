"""A zerorpc echo server, which measures the cost of one RPC per operation without storage."""

import multiprocessing
import time
from collections.abc import Callable
from multiprocessing.connection import Connection

import gevent
import zerorpc

from benchmarks.support.cluster import Latencies
from mapreduce.cluster.launch.ports import free_ports


class EchoServer:
    """A zerorpc server in a separate process that returns each value it receives."""

    def __enter__(self) -> "EchoServer":
        self.address = f"tcp://127.0.0.1:{free_ports(1)[0]}"
        spawn = multiprocessing.get_context("spawn")
        ours, theirs = spawn.Pipe()
        self._process = spawn.Process(target=_serve_echo, args=(self.address, theirs), daemon=True)
        self._process.start()
        ours.recv()
        return self

    def __exit__(self, *error: object) -> None:
        self._process.terminate()
        self._process.join()

    def calls(self, callers: int, seconds: float, value: bytes) -> Latencies:
        """Call the server from `callers` greenlets, and return the latency of each call."""
        latencies: Latencies = []
        rpc = zerorpc.Client(self.address, heartbeat=None)
        stop_at = time.perf_counter() + seconds
        greenlets = [
            gevent.spawn(_call_until, stop_at, rpc.echo, value, latencies) for _ in range(callers)
        ]
        gevent.joinall(greenlets, raise_error=True)
        rpc.close()
        return latencies


def _call_until(
    stop_at: float, echo: Callable[[bytes], bytes], value: bytes, latencies: Latencies
) -> None:
    while (began := time.perf_counter()) < stop_at:
        echo(value)
        latencies.append(time.perf_counter() - began)


class _Echo:
    def echo(self, value: bytes) -> bytes:
        return value


def _serve_echo(address: str, ready: Connection) -> None:
    server = zerorpc.Server(_Echo(), heartbeat=None)
    server.bind(address)
    ready.send(True)
    server.run()
