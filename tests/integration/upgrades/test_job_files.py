"""Job files that 0.6.0 has stored, or has run halfway, give the same rows after an upgrade."""

import pytest

from mapreduce.cluster.launch.ports import free_ports
from tests.integration import releases
from tests.integration.releases import THIS, V0_6
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow

CLUSTER = """
[cluster]
[node n1]
address = 127.0.0.1:{}
[master m1]
address = 127.0.0.1:{}
[worker w1]
node = n1
slots = 1
"""
PIPELINE = """
import os, random, time
from mapreduce import Dataset

def pair(n):
    while n == 59 and os.path.exists(os.environ["HOLD"]):
        open(os.environ["HOLD"] + ".reached", "w").close()
        time.sleep(0.05)
    return (n, "key"), n

def row(match):
    (n, _), (name, (_, square)) = match
    return {"n": n, "name": name, "square": square, "noise": random.random()}

squares = Dataset.range(50, per_task=50).shuffle().map(lambda n: ((n, "key"), n * n))
names = Dataset.range(40, per_task=40).map(lambda n: ((n, "key"), str(n)))
matches = names.join(Dataset.range(60, per_task=20).map(pair).join(squares, broadcast=False))
job = matches.shuffle(reducers=2).map(row).filter("n % 2 = 0 AND square = n * n")
"""
"""A job file whose join pauses in its last map task while the file $HOLD exists."""


def without_noise(rows):
    return [row.partition(", 'noise'")[0] for row in rows]


def test_stored_and_half_finished_jobs_give_the_same_rows_after_an_upgrade(
    tmp_path, tmp_path_factory
):
    old = releases.earlier(V0_6, tmp_path_factory)
    hold = tmp_path / "hold"
    (tmp_path / "cluster.ini").write_text(CLUSTER.format(*free_ports(2)))

    def run(release, line):
        ended = release.run(tmp_path, *line.split())
        assert not ended.returncode, f"{line}\n{ended.stdout}{ended.stderr}"
        return ended.stdout

    def create(release, name, last_line=""):
        (tmp_path / "job.py").write_text(PIPELINE + last_line)
        run(release, f"mapreduce new_job {name} job.py --output /out/{name} --env HOLD={hold}")

    def rows_of(release, name):
        run(release, f"mapreduce status {name} --wait")
        return run(release, f"mapreduce output {name}").splitlines()

    try:
        run(old, "mapreduce up")
        for name in "finished", "stored", "halfway":
            create(old, name)
        create(old, "compiled", "job = job.to_job()")
        run(old, "mapreduce run_job finished")
        expected = rows_of(old, "finished")
        assert len(expected) == 20
        hold.touch()
        run(old, "mapreduce run_job halfway")
        wait_until(hold.with_suffix(".reached").exists, "the join's last map task")
        run(old, "mapreduce down")
        hold.unlink()

        run(THIS, "mapreduce up")
        assert rows_of(THIS, "halfway") == expected
        create(THIS, "new", "job = job.to_job()")
        for name in "stored", "compiled", "new":
            run(THIS, f"mapreduce run_job {name}")
        assert rows_of(THIS, "stored") == rows_of(THIS, "compiled") == expected
        # Only stored jobs keep their random numbers.
        assert without_noise(rows_of(THIS, "new")) == without_noise(expected)
    finally:
        THIS.run(tmp_path, "mapreduce", "down")
