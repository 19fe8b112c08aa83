"""Outputs, like inputs, may have any name that a folder may have."""

from pathlib import Path

import pytest

from mapreduce import Job


@pytest.mark.slow
@pytest.mark.parametrize("name", ["std::out", "keys:out", "out [1]", "100%25 *", "-", "out#1?"])
@pytest.mark.parametrize("before", ["", "file://{}/"])
def test_output_with_an_unusual_name_can_be_read_by_another_job(
    name: str, before: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    Path("a.txt").write_text("to be\n")
    written = Job("one", output_format="jsonlines").run(
        "a.txt", output=before.format(tmp_path) + name, runner="inline"
    )
    assert (tmp_path / name / "_SUCCESS").exists()
    assert list(written) == list(Job("two").run(written, runner="inline")) == [(0, "to be")]
