"""Pipelines that releases have pickled give the results that they gave there, also from the
datasets that those releases have persisted. `stored/record.py` has their code.

If a test fails because you have moved or renamed a class or function, add its old name to the
tables in `mapreduce.engine.usercode.shipping.loading`. Never record a release again to make a test
pass.
"""

import json
import lzma
import sys
from base64 import b64decode
from pathlib import Path
from types import ModuleType

import msgspec
import pytest

from mapreduce.cluster import records
from mapreduce.engine.plan.specs import JobSpec
from mapreduce.engine.usercode.shipping import loading
from mapreduce.runners.local import inline
from tests.integration.releases import VERSIONS

pytestmark = pytest.mark.slow

FOLDER = Path(__file__).with_name("stored")
STORED = {
    commit: json.loads(lzma.decompress((FOLDER / f"{commit}.json.xz").read_bytes()))
    for commit in VERSIONS
}


@pytest.mark.guarantee("pickles of earlier releases")
@pytest.mark.parametrize(
    ("commit", "action"), [(commit, one) for commit in STORED for one in STORED[commit]["jobs"]]
)
def test_a_stored_pipeline_gives_the_same_records(commit, action, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    program = ModuleType("__main__")  # loading sets names there
    program.Point = int  # to read results
    monkeypatch.setitem(sys.modules, "__main__", program)
    for name, data in STORED[commit]["files"].items():
        Path(name).parent.mkdir(parents=True, exist_ok=True)
        Path(name).write_bytes(b64decode(data))
    assert STORED[commit]["jobs"][action]
    for number, job in enumerate(STORED[commit]["jobs"][action]):
        spec = msgspec.msgpack.decode(b64decode(job["spec"]), type=JobSpec)
        if spec.python != loading.PYTHON:
            pytest.skip(f"does not apply: only Python {spec.python} can load its pickles")
        spec, code = msgspec.structs.replace(spec, output=f"new-{number}"), b64decode(job["code"])
        assert list(map(repr, inline.run(records.complete(spec, code), code))) == job["records"]
