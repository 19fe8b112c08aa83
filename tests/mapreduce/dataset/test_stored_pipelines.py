"""Pipelines pickled by earlier releases still give the results that those releases recorded.

This includes pipelines that read datasets persisted by those releases. The pipelines are defined in
`stored/record.py`.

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


@pytest.mark.max_cases(slow=160)
@pytest.mark.guarantee("pickles of earlier releases")
@pytest.mark.parametrize(
    ("commit", "action"), [(commit, one) for commit in STORED for one in STORED[commit]["jobs"]]
)
def test_pipeline_pickled_by_earlier_release_gives_recorded_results(
    commit, action, tmp_path, monkeypatch
):
    monkeypatch.chdir(tmp_path)
    program = ModuleType("__main__")  # loading a job defines names in `__main__`
    program.Point = int  # the pickled results refer to `__main__.Point`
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
