"""A whole job writes the same bytes with and without the compiled core."""

import json
import os
import subprocess
import sys

import pytest

from tests.mapreduce.engine.shuffle.paths import compiled_core

compiled_core()

CODE = """
import operator
from types import SimpleNamespace
from mapreduce import Job, Mapper, Reducer, Step

class Places(Mapper):
    def map(self, key, value):
        yield f"word {key % 50}", ("here", "there", "nowhere")[key % 3]

class Visits(Reducer):
    def reduce(self, key, values):
        yield key, SimpleNamespace(word=key, places=list(values))

class Shares(Mapper):
    def map(self, key, value):
        for number in range(key * 100, key * 100 + 100):
            yield number**2 % 20_011, 1 / (number + 1)

class Total(Reducer):
    def reduce(self, key, values):
        self.context.count("totals")
        yield key, sum(values)
"""
STEPS = {
    "texts": "Step(mapper=Places, reducer='list'), Step()",
    "objects": "Step(mapper=Places, reducer=Visits), Step(reducer=Reducer)",
    "folded floats": "Step(mapper=Shares, combiner=operator.add, reducer='sum')",
    "combined floats": "Step(mapper=Shares, combiner=Total, reducer=Total)",
}


@pytest.mark.max_cases(slow=1)
@pytest.mark.slow
@pytest.mark.parametrize(("name", "steps"), STEPS.items(), ids=STEPS)
def test_job_output_and_counters_are_equal_with_and_without_the_compiled_core(
    name, steps, tmp_path
):
    job = f"job = Job('same', steps=[{steps}], output_format='pickle', memory_bytes=1 << 20)"
    (tmp_path / "job.py").write_text(CODE + job)
    (tmp_path / "in.txt").write_text("\n" * 500)
    written = []
    for core in ("", "python"):
        output = tmp_path / f"out-{core}"
        command = sys.executable, "-m", "mapreduce", "run", "job.py", "in.txt", "-o", output
        environment = os.environ | {"MAPREDUCE_CORE": core}
        subprocess.run(command, cwd=tmp_path, env=environment, check=True, capture_output=True)
        counters = json.loads((output / "_SUCCESS").read_text())["counters"]
        assert bool(counters.get("spills")) == ("floats" in name)
        parts = {part.name: part.read_bytes() for part in output.glob("part-*")}
        written.append((parts, counters.get("totals"), counters.get("combine_output_records")))
    is_equal = written[0] == written[1]
    assert is_equal
    assert written[0][0]
