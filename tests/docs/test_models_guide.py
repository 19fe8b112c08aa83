"""The models guide's example with a real model: it is interrupted, and resumes."""

import importlib.util
import json
import os
import re
import signal
import subprocess
import sys
from pathlib import Path

import numpy
import pytest

from mapreduce import Dataset
from tests.support.paths import ROOT
from tests.support.waiting import DEADLINE_S, wait_until

pytestmark = pytest.mark.long

GUIDE = ROOT / "docs/guides/models.md"
COUNT = 300
CORRUPT = ["reviews/017.txt", "reviews/242.txt"]
BLOCK_LAST_TASK = """
unwatched = embed

def embed(path):
    import signal, subprocess
    # Reuse does not see the files that other programs use.
    if path.endswith("/200.txt") and subprocess.call("mkdir reached", shell=True) == 0:
        signal.pause()
    return unwatched(path)

"""
"""Code that blocks the first run in its last task, so the interrupt always arrives there."""


def test_models_guide_example_rejects_corrupt_files_and_resumes_after_ctrl_c(
    tmp_path: Path,
) -> None:
    for library in ("huggingface_hub", "onnxruntime", "tokenizers"):
        if importlib.util.find_spec(library) is None:
            pytest.skip(f"needs {library}: pip install '.[embeddings]'")
    examples = re.findall(r"```python\n(.*?)```", GUIDE.read_text(), re.DOTALL)
    script, repair = (example for example in examples if "map(embed" in example)
    script = script.replace("if __name__", BLOCK_LAST_TASK + "if __name__")
    (tmp_path / "embed.py").write_text(script.replace("reuse=True", "reuse=True, processes=1"))
    (tmp_path / "reviews").mkdir()
    paths = [f"reviews/{number:03}.txt" for number in range(COUNT)]
    texts = ["The soup was delicious.", "A very tasty meal.", "The battery died in a week."]
    for number, path in enumerate(paths):
        (tmp_path / path).write_bytes(b"\xff" if path in CORRUPT else texts[number % 3].encode())
    hub = str(tmp_path / "hub")
    environment = os.environ | {"HF_HOME": hub, "HF_HUB_CACHE": hub}
    options = {"cwd": tmp_path, "env": environment, "stderr": subprocess.PIPE, "text": True}

    def run(*arguments: str) -> str:
        done = subprocess.run([sys.executable, *arguments], timeout=2 * DEADLINE_S, **options)
        assert done.returncode == 0, done.stderr
        return done.stderr

    def read(path: str) -> list[dict]:
        return Dataset.read(tmp_path / path).collect(runner="inline")

    with subprocess.Popen([sys.executable, "embed.py"], **options) as first:
        try:
            wait_until(
                lambda: (tmp_path / "reached").exists() or first.poll() is not None, "the last task"
            )
            first.send_signal(signal.SIGINT)
            printed = first.communicate(timeout=DEADLINE_S)[1]
        finally:
            first.kill()
    assert "first reject of map(embed): UnicodeDecodeError" in printed
    assert not (tmp_path / "vectors.jsonl/_SUCCESS").exists()

    assert "rejected: UnicodeDecodeError 2" in run("embed.py")
    summary = json.loads((tmp_path / "vectors.jsonl/_SUCCESS").read_text())
    assert summary["steps"][0]["map"]["reused"] == 2, summary["notes"]
    rows = read("vectors.jsonl")
    assert [row["path"] for row in rows] == [path for path in paths if path not in CORRUPT]
    soup, meal, battery = (numpy.array(row["vector"]) for row in rows[:3])
    assert soup @ meal > soup @ battery + 0.2
    assert [record["item"] for record in read("vectors.jsonl/_rejected-*")] == CORRUPT

    for path in CORRUPT:
        (tmp_path / path).write_text(texts[0])
    run("-c", f"from embed import *\n{repair}")
    assert [row["path"] for row in read("repaired.jsonl")] == CORRUPT
