"""Run a word count on the test cluster, and inspect its output and task processes."""

from collections import Counter
from pathlib import Path

from dynamo import files
from mapreduce.engine.plan.specs import JobSpec
from tests.mapreduce.cluster.serving import TEXT, Cluster
from tests.mapreduce.specs import job_spec
from tests.support.waiting import wait_until

WORDCOUNT = b"""
from mapreduce import Mapper, Reducer

class MyMapper(Mapper):
    def map(self, key, value):
        self.context.count("lines")
        for word in value.split():
            yield word, 1

class MyReducer(Reducer):
    def reduce(self, key, values):
        yield key, sum(values)

class MyCombiner(MyReducer):
    pass
"""


def spec(name: str, **changes: object) -> JobSpec:
    # Tests count attempts, so turn off backups and early reduces, which depend on machine load.
    plain = {"reducers": 2, "split_bytes": len(TEXT), "backups": False, "slow_start": 1.0}
    return job_spec(name, **plain | changes)


def expected() -> Counter[str]:
    return Counter(word for part in range(8) for word in TEXT[part * 17 :].split())


def ended(cluster: Cluster, name: str) -> dict:
    def over() -> bool:
        return cluster.connection.job_status(name)["state"] not in ("new", "running")

    wait_until(over, f"the end of {name}")
    return cluster.connection.job_status(name)


def run(cluster: Cluster, name: str, code: bytes = WORDCOUNT, **changes: object) -> dict:
    cluster.connection.new_job(spec(name, **changes), code)
    cluster.connection.run_job(name)
    return ended(cluster, name)


def output_of(cluster: Cluster, name: str) -> Counter[str]:
    found: Counter[str] = Counter()
    for part in cluster.connection.output(name)["files"]:
        text = b"".join(files.read(cluster.store, part["path"])).decode()
        for line in text.splitlines():
            word, count = line.split("\t")
            assert word not in found, f"{word} twice"
            found[word] = int(count)
    return found


def live_pids_in(marker: Path) -> list[int]:
    """Return the pids in the file `marker` whose processes are still alive."""
    return [int(pid) for pid in marker.read_text().split() if _alive(int(pid))]


def _alive(pid: int) -> bool:
    try:
        status = Path(f"/proc/{pid}/stat").read_text()
    except OSError:
        return False
    return status.rpartition(")")[2].split()[0] != "Z"
