"""Programs that start jobs with reuse rerun their tasks only after an edit.

This holds although each run is a new process with a different hash seed. In each program,
`«old|new»` marks the edit, and `result` is the computed value.
"""

import itertools
import json
import os
import re
import subprocess
import sys
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import pytest

from tests.mapreduce.engine.usercode.fingerprints.taking import write

pytestmark = pytest.mark.slow

MAIN = """
import json, mapreduce
from mapreduce import Dataset, Job, Mapper, per_process
def note(value):
    with open("calls", "a") as calls:
        print(file=calls)
    return value
{}
print(json.dumps(result))
"""
PROGRAMS: Mapping[str, Mapping[str, str]] = {
    "a per_process function and a set": {
        "main.py": """
KNOWN = {"to", "be", "or", "not", ("a", "pair")}
@per_process
def model():
    return dict.fromkeys(KNOWN, "«old|new»")
lines = Dataset.read("book.txt").flat_map(str.split).map(lambda word: note(model()[word]))
result = lines.distinct().collect(reuse=True, processes=1)
"""
    },
    "a method of objects that an earlier job has stored": {
        "main.py": """
import os, shapes
if not os.path.exists("stored"):
    Dataset.range(1).map(shapes.Shape).write("stored", format="pickle", runner="inline")
stored = Dataset.read("stored/part-*", format="pickle")
result = stored.map(lambda shape: note(shape.name())).collect(reuse=True, processes=1)
""",
        "shapes.py": "class Shape(int):\n def name(self): return '«old|new»'",
    },
    "a class among the items": {
        "main.py": """
class Shape:
    def name(self): return "«old|new»"
items = Dataset.from_items([Shape()])
result = items.map(lambda shape: note(shape.name())).collect(reuse=True, runner="inline")
"""
    },
    "the small side of a join": {
        "main.py": """
small = Dataset.from_items([(0, "«old|new»")])
large = Dataset.range(1).map(lambda number: note((number, 1)))
result = large.join(small).map(lambda pair: pair[1][1]).collect(reuse=True, runner="inline")
"""
    },
    "an array and an async function": {
        "main.py": """
import numpy
WORDS = numpy.array(["«old|new»"] * 1000)
async def fetch(number):
    return note(str(WORDS[number]))
result = Dataset.range(1).map(fetch).collect(reuse=True, runner="inline")
"""
    },
}


@pytest.mark.long
@pytest.mark.parametrize("name", PROGRAMS)
def test_program_with_reuse_reruns_tasks_only_after_an_edit(tmp_path: Path, name: str) -> None:
    files = {**PROGRAMS[name], "main.py": MAIN.format(PROGRAMS[name]["main.py"])}
    write(tmp_path, {"book.txt": "to be or not\n"})
    seeds = itertools.count(1)

    def run(version: int) -> tuple[Any, bool]:
        """Run a version of the program, and return its result and whether any task ran."""
        edited = (re.sub(r"«(.*?)\|(.*?)»", rf"\{version}", text) for text in files.values())
        write(tmp_path, {**dict(zip(files, edited)), "calls": ""})
        variables = {"PYTHONHASHSEED": str(next(seeds)), "PYTHONDONTWRITEBYTECODE": "1"}
        printed = subprocess.check_output(
            [sys.executable, "main.py"], cwd=tmp_path, env={**os.environ, **variables}
        )
        return json.loads(printed), bool((tmp_path / "calls").read_text())

    assert [run(1), run(1), run(2)] == [(["old"], True), (["old"], False), (["new"], True)]
