"""Tests that jobs stored by earlier releases still produce the same output.

The jobs' code is in `stored/record.py`.
"""

import base64
import json
from pathlib import Path

import msgspec
import pytest

from mapreduce.cluster import records
from mapreduce.engine.plan.specs import JobSpec
from mapreduce.engine.usercode.shipping import loading
from mapreduce.runners.local import runner

pytestmark = pytest.mark.slow

VERSIONS = {
    path.stem: json.loads(path.read_text())
    for path in sorted((Path(__file__).parent / "stored").glob("*.json"))
}


@pytest.mark.max_cases(slow=8)
@pytest.mark.parametrize(
    ("version", "name"),
    [(version, name) for version, stored in VERSIONS.items() for name in stored["jobs"]],
)
def test_job_stored_by_an_earlier_release_gives_the_same_output(
    version, name, tmp_path, monkeypatch
):
    monkeypatch.chdir(tmp_path)
    for file, text in VERSIONS[version]["inputs"].items():
        Path(file).write_text(text)
    job = VERSIONS[version]["jobs"][name]
    spec = msgspec.msgpack.decode(base64.b64decode(job["spec"]), type=JobSpec)
    code = base64.b64decode(job["code"])
    if spec.code.kind == "pickle" and spec.python != loading.PYTHON:
        pytest.skip(f"does not apply: only Python {spec.python} can load its pickles")
    # Avoid the inline runner, because loading a job sets names in `__main__`.
    runner.run(records.complete(spec, code), code, processes=1)
    assert {path.name: path.read_text() for path in Path("out").glob("[!_]*")} == job["output"]
