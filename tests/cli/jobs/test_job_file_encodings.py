"""Job files are decoded by Python's own rules for source files (PEP 263)."""

import codecs
from pathlib import Path

import pytest
from click.testing import CliRunner, Result

from dynamo.cli.mapreduce import main
from tests.cli.conftest import done, failed

JOB = """\
# Die Wörter
from mapreduce import Mapper

class MyMapper(Mapper):
    def map(self, key, value):
        yield "über", value
"""
AS_SAVED = {
    "with a byte-order mark": codecs.BOM_UTF8 + JOB.encode(),
    "with an encoding that it names": b"# coding: latin-1\n" + JOB.encode("latin-1"),
    "line ends of Windows": JOB.replace("\n", "\r\n").encode(),
    "line ends of old Macs": JOB.replace("\n", "\r").encode(),
}


def run(folder: Path, source: bytes) -> Result:
    (folder / "job.py").write_bytes(source)
    (folder / "in.txt").write_text("all\n")
    command = ["run", "job.py", "in.txt", "-o", "out", "--reducers", "0", "--runner", "inline"]
    return CliRunner().invoke(main, command)


@pytest.mark.slow
@pytest.mark.parametrize("source", AS_SAVED.values(), ids=AS_SAVED.keys())
def test_job_file_may_have_a_bom_a_coding_line_or_any_line_ending(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, source: bytes
) -> None:
    monkeypatch.chdir(tmp_path)
    done(run(tmp_path, source))
    assert (tmp_path / "out" / "part-00000").read_text() == "über\tall\n"


def test_utf_16_job_file_is_refused_with_advice_to_use_utf_8(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    failed(run(tmp_path, JOB.encode("utf-16")), 2, "like text in UTF-16; save it as UTF-8")
