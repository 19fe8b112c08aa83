"""Measures process startup: the CPU time of a cold command, and of first and later actions.

    python -m benchmarks.local_jobs.processes [PYTHON]

PYTHON is the interpreter of an environment with another version. The two versions take turns.

The aims are ratios to a version whose actions shared their processes (8ca54fd): 0.7 for a command,
1.6 for a later trivial action, 0.5 and 1.0 for the first and a later action with scikit-learn, and
0.4 for a later action with DuckDB.
"""

import importlib.util
import json
import os
import statistics
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

from benchmarks.support.measured import ROOT

ROUNDS = 3
ACTIONS = {"trivial": 40, "with_sklearn": 20, "with_duckdb": 5}
"""How often each kind of action is repeated after its first run."""
_PROGRAM = ROOT / "benchmarks" / "programs" / "notebook_actions.py"
_WORD_COUNT = ROOT / "examples" / "wordcount.py"


def one_round(python: str) -> Iterator[tuple[str, float]]:
    """Yield the title and the CPU seconds of each table row."""
    with tempfile.TemporaryDirectory() as folder:

        def run(*words: object) -> str:
            command = [python, "-P", *map(str, words)]
            return subprocess.check_output(command, cwd=folder, text=True, stderr=subprocess.PIPE)

        for name, lines in (("one line", 1), ("two tasks", 2)):
            Path(folder, name).mkdir()
            for number in range(lines):
                Path(folder, name, str(number)).write_text("to be or not to be\n")
            before_s = sum(os.times()[2:4])
            run("-m", "mapreduce", "run", _WORD_COUNT, name, "-o", lines, "--task-per-file")
            yield f"`mapreduce run`, {name}", sum(os.times()[2:4]) - before_s
        for kind, later in ACTIONS.items():
            if kind == "trivial" or importlib.util.find_spec(kind.removeprefix("with_")):
                seconds = json.loads(run(_PROGRAM, kind, later))
                yield from zip((f"{kind}, first", f"{kind}, later"), seconds)


def main(*others: str) -> None:
    pythons = (sys.executable, *others)
    rounds = [[dict(one_round(python)) for python in pythons] for _ in range(ROUNDS)]
    print("| | CPU time, ms |" + " the other | ratio |" * len(others))
    print("|---|---:|" + "---:|---:|" * len(others))
    for row in rounds[0][0]:
        ours, *theirs = (statistics.median(one[row] for one in side) for side in zip(*rounds))
        cells = "".join(f" {other * 1000:,.0f} | {ours / other:.2f} |" for other in theirs)
        print(f"| {row.replace('_', ' ')} | {ours * 1000:,.0f} |{cells}")


if __name__ == "__main__":
    main(*sys.argv[1:])
