"""A job whose maps give their rows other keys in each attempt.

Each row must be in the output exactly once, even if a map runs again.
"""

from collections import Counter

ROWS = 1500
"""The number of rows of each map task."""
REDUCERS = 6

SOURCE = f"""
import os
import time
import uuid
from pathlib import Path

from mapreduce import Mapper, Reducer


class Held:
    def hold(self, moment, until="open"):
        folder = Path(self.context.params["folder"])
        if moment in self.context.params["held"].split() and not (folder / until).exists():
            (folder / f"{{self.context.task}}.held").write_text(str(os.getpid()))
            while not (folder / until).exists():
                time.sleep(0.01)

    @property
    def number(self):
        return int(self.context.task.partition(".")[0].partition("-")[2])


class MyMapper(Held, Mapper):
    def map(self, key, value):
        return ()

    def cleanup(self):
        if self.number >= 2:
            self.hold("map")
        for row in range({ROWS}):
            yield uuid.uuid4().hex, (f"{{self.number}} {{row}}", os.urandom(1000))


class MyReducer(Held, Reducer):
    def setup(self):
        if self.number >= {REDUCERS // 2}:
            self.hold("reduce")

    def reduce(self, key, values):
        return ((row, 1) for row, _ in values)

    def cleanup(self):
        if self.number == {REDUCERS - 1}:
            self.hold("end", until="end")
""".encode()


def check_rows(output: dict[str, bytes], maps: int) -> None:
    parts = (content for name, content in output.items() if name.startswith("part-"))
    rows = Counter(line for content in parts for line in content.decode().splitlines())
    expected = Counter(f"{number} {row}\t1" for number in range(maps) for row in range(ROWS))
    lost, doubled = (expected - rows).total(), (rows - expected).total()
    assert (lost, doubled) == (0, 0)
