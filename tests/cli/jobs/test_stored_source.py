"""A job's source file may be in the store. The client never executes such a file."""

import os
from collections.abc import Iterator
from pathlib import Path

import pytest
from click.testing import CliRunner

from dynamo.cli.dynamo import main as dynamo_main
from dynamo.cli.jobs import stored_source
from dynamo.cli.jobs.job_description import describe
from tests.cli.conftest import Call, done, failed

pytestmark = pytest.mark.slow

SOURCE = """
import os
os.environ["SOURCE_HAS_RUN"] = "yes"

def mapper(key, value):
    yield {word!r}, 1

def reducer(key, values):
    yield key, sum(values)
"""
PATHS = "--input", "/texts/hamlet", "-o", "/out/stored"


def put(path: Path, word: str, more: str = "") -> None:
    text = SOURCE.format(word=word) + more
    done(CliRunner().invoke(dynamo_main, ["put", "-", str(path)], input=text))


@pytest.fixture
def path(tmp_path: Path, mapreduce: Call) -> Iterator[Path]:
    """Store a source file under a path that is also valid locally, and yield the path."""
    path = tmp_path / "stored.py"
    put(path, "first")
    yield path
    done(mapreduce("rm", "stored*", "--yes", "--output"))
    done(CliRunner().invoke(dynamo_main, ["delete", str(path)]))
    assert os.environ.pop("SOURCE_HAS_RUN", None) is None


def test_job_keeps_its_copy_of_a_stored_source_until_it_is_updated(path, mapreduce: Call) -> None:
    assert "from the store" in done(mapreduce("new_job", "stored", path, *PATHS)).stderr
    put(path, "second")
    path.write_text(SOURCE.format(word="local"))
    assert "stored.py changed after" in done(mapreduce("run_job", "stored", "--wait")).stderr
    assert done(mapreduce("output", "stored")).stdout == "first\t100\n"
    assert "from the store" in done(mapreduce("run_job", "stored", "--wait", "--update")).stderr
    assert done(mapreduce("output", "stored")).stdout == "second\t100\n"
    details = done(mapreduce("status", "stored", "--details")).stdout
    keys = [line.split()[0] for line in details.partition("  keys ")[2].splitlines()]
    code_key, *others, _pieces = keys
    assert all(CliRunner().invoke(dynamo_main, ["ls", key]).stdout for key in others)
    assert CliRunner().invoke(dynamo_main, ["get", code_key]).stdout == SOURCE.format(word="second")


def test_local_source_is_preferred_and_update_never_falls_back_to_the_store(
    path, mapreduce: Call
) -> None:
    path.write_text(SOURCE.format(word="local"))
    assert "from the store" not in done(mapreduce("submit", path, *PATHS)).stderr
    assert done(mapreduce("output", "stored")).stdout == "local\t100\n"
    path.unlink()
    failed(mapreduce("run_job", "stored", "--update"), 2, "No such file")


def test_commands_that_need_a_local_source_suggest_downloading_it(path, mapreduce: Call) -> None:
    advice = "download it with `dynamo get "
    failed(mapreduce("submit", path, *PATHS, "--dry-run"), 2, advice)
    failed(mapreduce("submit", path, *PATHS, "--output-format", "pickle"), 2, advice)
    done(mapreduce("submit", path, *PATHS, "--reuse"))
    failed(mapreduce("replay", "stored", "map-00000", "--trust"), 2, advice)
    failed(mapreduce("run_job", "stored", "--update", "--dry-run"), 2, advice)
    put(path, "second", "job = None")
    failed(mapreduce("run_job", "stored", "--update"), 2, advice)
    failed(mapreduce("new_job", "stored", path, *PATHS, "--replace"), 2, advice)


def test_imports_of_a_stored_source_ship_no_local_module(tmp_path: Path) -> None:
    (tmp_path / "passwords.py").touch()
    path = tmp_path / "stored.py"
    path.write_text(SOURCE.format(word="a") + "import passwords")
    stored = stored_source.StoredSource(path, path.read_bytes())
    assert describe("a", path, ("/in",), "/out")[0].modules
    assert not describe("a", stored, ("/in",), "/out")[0].modules


def test_a_missing_or_large_source_is_refused(path, mapreduce: Call, monkeypatch) -> None:
    failed(mapreduce("submit", "/absent.py", *PATHS), 2, "on this machine or in the store")
    monkeypatch.setattr(stored_source, "VALUE_LIMIT_BYTES", 10)
    failed(mapreduce("submit", path, *PATHS), 2, "a Python file of at most 10")
