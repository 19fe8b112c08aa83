"""Pickled output depends on values, not on which of them were one object."""

import os
import pickle
import subprocess
import sys
from types import SimpleNamespace

from mapreduce.data.formats import value_pickles

JOB = """
from mapreduce import Job, Mapper, Step

class Places(Mapper):
    def map(self, key, value):
        yield f"word {key % 50}", ("here", "there", "nowhere")[key % 3]

job = Job("places", steps=[Step(mapper=Places, reducer="list"), Step()], output_format="pickle")
"""


def test_a_job_writes_the_same_bytes_with_and_without_the_core(tmp_path):
    (tmp_path / "job.py").write_text(JOB)
    (tmp_path / "in.txt").write_text("\n" * 500)
    written = []
    for core in ("", "python"):
        output = tmp_path / f"out-{core}"
        command = sys.executable, "-m", "mapreduce", "run", "job.py", "in.txt", "-o", output
        environment = os.environ | {"MAPREDUCE_CORE": core}
        subprocess.run(command, cwd=tmp_path, env=environment, check=True, capture_output=True)
        written.append({part.name: part.read_bytes() for part in output.glob("part-*")})
    assert written[0] == written[1] != {}


def test_cycles_and_the_parts_of_objects_keep_their_identity():
    cycle = []
    cycle += cycle, cycle
    loaded = pickle.loads(value_pickles.dumps(cycle))
    assert loaded[0] is loaded[1] is loaded

    shared = [1]
    loaded = pickle.loads(value_pickles.dumps([SimpleNamespace(a=shared, b=shared)]))
    assert loaded[0].a is loaded[0].b


def test_parts_that_share_their_parts_do_not_explode(monkeypatch):
    monkeypatch.setattr(value_pickles, "MOST_BYTES", 1 << 20)
    tree = ()
    for _ in range(100):
        tree = tree, tree
    assert len(value_pickles.dumps(tree)) < 1000
