"""A real cluster recovers by itself after a job has filled the disks of all its nodes."""

import contextlib
import io
import random
import signal
from collections import Counter

import pytest

from dynamo import files
from dynamo.cli.options import open_master
from dynamo.errors import DynamoError
from mapreduce import Cluster, Items, Job, Reducer
from mapreduce.cluster import records
from mapreduce.cluster.launch.loopback import write_config
from mapreduce.engine.store_outages import is_full
from tests.support.running import running
from tests.support.volumes import Volume, mounted
from tests.support.waiting import DEADLINE_S, wait_until


@pytest.fixture
def config(tmp_path):
    """A cluster configuration with three masters and three nodes on 128 MiB disks."""
    with contextlib.ExitStack() as stack:
        for node in ("n1", "n2", "n3"):
            stack.enter_context(contextlib.contextmanager(mounted)(Volume, tmp_path / "var" / node))
        yield write_config(tmp_path, masters=3, workers=2, slots=1, settings="reserve_mb = 32")


@pytest.fixture
def texts():
    dice = random.Random(1)
    return [b"".join(b"w%d and\n" % dice.randrange(999) for _ in range(20_000)) for _ in range(4)]


def refuses_puts(store):
    try:
        store.put("probe", b"1")
    except DynamoError as error:
        return is_full(error)
    return False


def kill_leader(config, processes):
    with contextlib.closing(open_master(config)) as master:
        [name] = wait_until(
            lambda: [info["master"] for info in master.leader_infos().values() if info["leads"]],
            "a leader",
        )
    for server, process in processes.running().items():
        if server.name == name:
            process.signal(signal.SIGKILL)


@pytest.mark.long
def test_sort_that_fills_the_store_fails_and_frees_it_after_a_takeover(config, texts, tmp_path):
    def random_pairs(seed):
        dice = random.Random(seed)
        return ((dice.random(), dice.randbytes(100_000)) for _ in range(50))

    def words(line):
        return ((word, 1) for word in line.split())

    with running(config, patient=False) as processes, Cluster(tmp_path / "cluster.ini") as cluster:
        store = cluster.store
        for number, text in enumerate(texts):
            files.write(store, f"/books/{number}.txt", io.BytesIO(text))
        job = Job("sort", mapper=random_pairs, reducer=Reducer, reducers=4, total_order=True)
        sort = cluster.submit(job, Items(range(100), per_task=1), output="/sorted")
        wait_until(lambda: refuses_puts(store), "the store to be full")
        kill_leader(config, processes)

        status = sort.wait(DEADLINE_S)
        assert status.state == "failed"
        assert "read-only" in status.error
        wait_until(lambda: records.read(store, sort.name).state.ended, "the final record")
        assert records.read(store, sort.name).takeovers >= 1
        wait_until(lambda: not any(store.list("piece:{")), "the deletion of the pieces")

        count = cluster.submit(Job("count", mapper=words, reducer="sum"), "/books", output="/count")
        assert count.wait(DEADLINE_S).state == "succeeded"
        paths = (path for path in files.paths_under(store, "/count") if "part-" in path)
        lines = b"".join(b"".join(files.read(store, path)) for path in paths).decode().splitlines()
        expected = Counter(word for text in texts for word in text.decode("utf-8-sig").split())
        assert {word: int(number) for word, number in map(str.split, lines)} == expected
