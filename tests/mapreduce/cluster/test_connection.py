"""A client's connection to the masters: open files, threads, forks and retries."""

import os
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import gevent
import pytest

from dynamo import release
from dynamo.errors import Unreachable
from dynamo.net.transport.hub import HubThread
from dynamo.net.transport.rpc import Server
from mapreduce.cluster.connection import Connection
from mapreduce.cluster.launch.ports import free_ports
from mapreduce.engine.plan.specs import JobSpec
from mapreduce.errors import JobError
from tests.support.waiting import DEADLINE_S, wait_until


class Master:
    """A fake leader without jobs.

    It never answers `job_status`, and it shuts down during `output` and `run_job`.
    """

    server: Server

    def leader(self) -> dict[str, object]:
        return {"leads": True, "version": release.VERSION, "protocols": release.PROTOCOLS}

    def list_jobs(self, query: object) -> dict[str, object]:
        return {"jobs": [], "after": None, "counts": None}

    def job_status(self, name: str) -> None:
        gevent.sleep(3600)

    def output(self, name: str) -> None:
        self.server.close()

    run_job = output


@pytest.fixture
def connection() -> Iterator[Connection]:
    address = f"127.0.0.1:{free_ports(1)[0]}"
    hub = HubThread("master")

    def serve() -> Server:
        master = Master()
        server = master.server = Server(master, 1 << 20)
        server.bind(f"tcp://{address}")
        gevent.spawn(server.run)
        return server

    server = hub.call(serve)
    connection = Connection(address)
    yield connection
    connection.close()
    hub.call(server.close)
    hub.close()


def open_files() -> int:
    return len(list(Path("/proc/self/fd").iterdir()))


@pytest.mark.slow
def test_calls_from_many_threads_leak_no_file_descriptors(connection: Connection) -> None:
    connection.jobs()
    before = open_files()
    for _ in range(2):
        threads = [threading.Thread(target=connection.jobs) for _ in range(10)]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()
    wait_until(lambda: open_files() <= before, "the end of the calls' sockets")


def test_a_call_ends_when_another_thread_closes_the_connection(connection: Connection) -> None:
    with ThreadPoolExecutor(1) as thread:
        call = thread.submit(connection.job_status, "endless")
        wait_until(lambda: connection._hub._thread and connection._hub._thread._calls, "the call")
        connection.close()
        with pytest.raises(Unreachable, match="closed"):
            call.result(timeout=DEADLINE_S)


def test_read_only_call_is_retried_if_the_master_exits(connection: Connection) -> None:
    with pytest.raises(Unreachable, match=r"no master answers .*start it with `mapreduce up`"):
        connection.output("books")


def test_state_changing_call_is_not_retried_if_the_master_exits(connection: Connection) -> None:
    with pytest.raises(Unreachable, match="ended before it answered run_job; the call may still"):
        connection.run_job("books")


def test_oversized_job_code_is_refused_by_the_client(connection: Connection) -> None:
    with pytest.raises(JobError, match=r"100,000,000 bytes is over the limit"):
        connection.submit_job(JobSpec(name="large", inputs=(), output="/out"), bytes(100_000_000))


# Python warns when a process with threads forks.
@pytest.mark.slow
@pytest.mark.filterwarnings("ignore::DeprecationWarning")
def test_connection_works_in_a_forked_child_and_after_close(connection: Connection) -> None:
    assert connection.jobs() == []
    child = os.fork()
    if not child:
        try:
            os._exit(7 if connection.jobs() == [] else 1)
        finally:
            os._exit(2)
    assert os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]) == 7
    connection.close()
    assert connection.jobs() == []
