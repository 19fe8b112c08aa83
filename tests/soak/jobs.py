"""A workload that runs jobs one after another and checks their output."""

import io
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from itertools import count
from random import Random

from dynamo import files
from dynamo.cli.jobs.job_description import describe
from dynamo.net.client import Client
from mapreduce.cluster.connection import Connection
from mapreduce.errors import JobError
from tests.mapreduce.specs import job_spec
from tests.soak.calls import Calls, Wrong
from tests.support.paths import ROOT

JOB_S = 300.0
"""The time limit for one job."""
WORDCOUNT = ROOT / "examples" / "wordcount.py"


class Jobs:
    """Runs word counts on random text, as Python code or external programs, and kills some."""

    PAUSE_S = 5.0
    WORDS, DIFFERENT = 40_000, 2_000
    INPUT, OUTPUT = "/text", "/out"

    def __init__(self, store: Client, master: Connection, calls: Calls, random: Random) -> None:
        self._store, self._master, self._calls, self._random = store, master, calls, random
        self._numbers = count(1)

    def step(self) -> None:
        """Run one job in a new thread, like an application that uses one thread per request."""
        with ThreadPoolExecutor(1) as thread:
            thread.submit(self._one).result()

    def end(self) -> None:
        """Remove the input and all jobs, including jobs whose submission was never confirmed."""
        give_up_at = time.monotonic() + JOB_S
        while left := self._calls.insist(self._master.jobs):
            for record in left:
                with suppress(JobError):  # the job has just ended, or a reply was lost
                    self._calls.insist(lambda record=record: self._end_one(record))
            if time.monotonic() > give_up_at:
                raise Wrong(f"jobs can't be removed: {left}")
        if self._calls.insist(lambda: files.paths_under(self._store, self.INPUT)):
            self._calls.insist(lambda: files.remove(self._store, self.INPUT))

    def _end_one(self, record: dict) -> None:
        if record["state"] == "running":
            self._master.kill_job(record["name"])
        else:
            self._master.remove_job(record["name"], with_output=True)

    def _one(self) -> None:
        words = [f"w{self._random.randrange(self.DIFFERENT)}" for _ in range(self.WORDS)]
        lines = (" ".join(words[at : at + 10]) for at in range(0, len(words), 10))
        text = "\n".join(lines).encode()
        kind = self._random.choice(("jobs", "jobs", "jobs of programs", "killed jobs"))
        self._calls.insist(lambda: files.write(self._store, self.INPUT, io.BytesIO(text)))
        try:
            begin = self._begin_programs if kind == "jobs of programs" else self._begin_source
            name = self._calls.insist(begin)
            if kind == "killed jobs":
                time.sleep(self._random.uniform(0.0, 2.0))
            else:
                self._await(name)
                self._calls.expect(Counter(words), lambda: self._output(name))
            self._calls.count(kind)
        finally:
            self.end()

    def _begin_source(self) -> str:
        """Submit a Python word count, and return the job's name.

        Each try uses a new name, because a failed try may still have started its job.
        """
        name = f"count{next(self._numbers)}"
        given = {"output": f"{self.OUTPUT}/{name}", "reducers": 2, "split_bytes": 64 << 10}
        self._master.submit_job(job_spec(name, (self.INPUT,), **given), WORDCOUNT.read_bytes())
        return name

    def _begin_programs(self) -> str:
        name = f"count{next(self._numbers)}"
        programs = {"mapper": "tr ' ' '\\n'", "reducer": "uniq -c", "reducers": 2}
        spec, code = describe(name, None, (self.INPUT,), f"{self.OUTPUT}/{name}", **programs)
        self._master.submit_job(spec, code)
        return name

    def _await(self, name: str) -> None:
        give_up_at = time.monotonic() + JOB_S
        while True:
            record = self._calls.insist(lambda: self._master.await_job(name))
            if record["state"] == "succeeded":
                return
            if record["state"] != "running":
                raise Wrong(f"job {name} {record['state']}: {record['error']}")
            if time.monotonic() > give_up_at:
                raise Wrong(f"job {name} still runs after {JOB_S:.0f} s: {record}")

    def _output(self, name: str) -> dict[str, int]:
        """Return the word counts in a job's output. `uniq` writes the count before the word."""
        paths = [
            p for p in files.paths_under(self._store, f"{self.OUTPUT}/{name}") if "/part-" in p
        ]
        data = b"".join(block for path in paths for block in files.read(self._store, path))
        pairs = (sorted(line.split(), reverse=True) for line in data.decode().splitlines())
        return {word: int(number) for word, number in pairs}
