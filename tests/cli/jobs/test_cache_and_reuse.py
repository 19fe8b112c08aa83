"""Reuse with `submit` and `run_job` on a real cluster, and `mapreduce cache`."""

import contextlib
import json
import re
import shutil
from collections.abc import Iterator, Sequence
from pathlib import Path

import msgspec
import pytest
from click.testing import CliRunner

from dynamo import files
from dynamo.cli.mapreduce import main
from dynamo.cli.options import open_store
from dynamo.config import ClusterConfig
from mapreduce.features.reuse.cluster.entries import ENTRIES, CacheEntry
from tests.cli.conftest import Call, done, failed
from tests.cli.pages import assert_prints, blocks, commands
from tests.mapreduce.features.reuse.changing import CHANGES, ChangingJob
from tests.mapreduce.features.reuse.here import read
from tests.mapreduce.features.reuse.rows import (
    ALL,
    CLASSES,
    FILES,
    NONE,
    SOURCES,
    Failed,
    Project,
    Rows,
    RunResult,
)
from tests.support import lengths
from tests.support.checksums import with_the_same_crc
from tests.support.paths import ROOT
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow


class OnTheCluster:
    def __init__(self, mapreduce: Call) -> None:
        self._mapreduce = mapreduce

    def run(self, source: Path, inputs: Path, flags: Sequence[str]) -> RunResult:
        fetched = source.parent / "fetched"
        shutil.rmtree(fetched, ignore_errors=True)
        places = "-o", "/out/words", "--name", "words", "--replace", "--fetch", fetched
        result = self._mapreduce("submit", source, inputs, *places, "--max-running", 1, *flags)
        if result.exit_code:
            raise Failed(result.output)
        return read(fetched)


@pytest.fixture
def place(mapreduce: Call) -> Iterator[OnTheCluster]:
    yield OnTheCluster(mapreduce)
    done(mapreduce("rm", "words*", "--yes", "--output"))


@pytest.mark.max_cases(slow=1)
@pytest.mark.parametrize("name", CHANGES)
def test_results_are_not_saved_after_a_file_has_changed_during_the_run(
    place: OnTheCluster, tmp_path: Path, name: str
) -> None:
    job = ChangingJob(tmp_path, place, name)
    job.run("--reuse", changes=True)
    job.restore()
    assert job.rates(job.run("--reuse")) == ["old", "old"]
    assert job.run("--reuse").tasks == [0, 0]


@pytest.mark.long
def test_failed_run_keeps_its_work_if_the_files_that_it_mentions_are_unchanged(
    place: OnTheCluster, tmp_path: Path
) -> None:
    job = ChangingJob(tmp_path, place, "mentioned file")
    with pytest.raises(Failed):
        job.run("--reuse", fails=True)
    assert job.run("--reuse").tasks == [1, 0]


@pytest.mark.long
class TestRows(Rows):
    def pytest_generate_tests(self, metafunc: pytest.Metafunc) -> None:
        """Parametrize the inherited tests by the kind of job source.

        CI runs only one test with a pipeline, because a cluster runs pipelines and classes alike.
        """
        if "project" in metafunc.fixturenames:
            in_ci = (
                2 if metafunc.function is Rows.test_edited_reducer_and_later_stages_are_rerun else 1
            )
            metafunc.parametrize("project", lengths.first(SOURCES, in_ci=in_ci), indirect=True)

    @pytest.fixture
    def project(
        self, request: pytest.FixtureRequest, tmp_path: Path, place: OnTheCluster
    ) -> Project:
        return Project(tmp_path, place, SOURCES[request.param])


@pytest.fixture
def words(tmp_path: Path, place: OnTheCluster) -> Project:
    return Project(tmp_path, place, CLASSES)


def test_cluster_commands_of_the_reuse_guide_print_the_documented_output(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, mapreduce: Call
) -> None:
    monkeypatch.chdir(tmp_path)
    Path("examples").symlink_to(ROOT / "examples")
    Path("docs").mkdir()
    page = Path(shutil.copy(ROOT / "docs/guides/reuse.md", "docs")).read_text("utf-8")
    for _, text in blocks(page.partition("## On a cluster")[2]):
        for (_, *arguments), expected in commands(text):
            assert_prints(done(mapreduce(*arguments)), expected)


def last_tasks(mapreduce: Call) -> list[int]:
    steps = json.loads(done(mapreduce("status", "words", "--json")).stdout)["told"]
    return RunResult({"steps": steps}, {}).tasks


@pytest.mark.long
def test_failed_job_prints_a_resume_command_whose_dry_run_predicts_the_tasks(
    words: Project, mapreduce: Call, config: ClusterConfig
) -> None:
    words.edit("sum(counts)", "sum(count)")
    with pytest.raises(Failed) as error:
        words.run()
    command = str(error.value).splitlines()[-1].split("`")[1].split()
    assert command == ["mapreduce", "run_job", "words", "--wait", "--update", "--reuse"]
    words.edit("sum(count)", "sum(counts)")

    def stored() -> set[str]:
        with open_store(config) as store:
            return {key.split(".")[0] for key in store.list("job:words")}

    before = stored()
    lines = done(mapreduce(*command[1:], "--dry-run")).stdout
    assert f"0 of {FILES} map tasks and 2 of 2 reduce tasks would run: `total` in words" in lines
    assert stored() <= before
    done(mapreduce(*command[1:]))
    assert last_tasks(mapreduce) == [0, 2, 1, 1]
    submit = "submit", words.source, words.inputs, "-o", "/out/words2", "--name", "words2"
    lines = done(mapreduce(*submit, "--no-combine-files", "--reuse", "--dry-run")).stdout
    assert lines.count("no task would run") == 2
    failed(mapreduce("status", "words2"), 2, "no job 'words2'")


@pytest.mark.long
def test_reuse_despite_changes_does_not_apply_to_later_updates(
    words: Project, mapreduce: Call
) -> None:
    words.run("--reuse-despite-changes")
    words.edit("line.split()", "2 * line.split()")
    done(mapreduce("run_job", "words", "--wait", "--update"))
    assert last_tasks(mapreduce) == ALL
    done(mapreduce("run_job", "words", "--wait", "--update"))
    assert last_tasks(mapreduce) == NONE


@pytest.mark.long
def test_a_part_that_was_overwritten_with_the_same_checksum_is_written_again(
    words: Project, config: ClusterConfig
) -> None:
    words.book("long").write_text(" ".join(f"word{number}" for number in range(200)))
    written = words.run().files["part-00000"]
    with open_store(config) as store:
        [key] = files.stat(store, "/out/words/part-00000").chunk_keys
        store.delete(key)
        store.put(key, with_the_same_crc(written))
    assert words.run().tasks == [0, 0, 0, 1]


def test_the_stored_fingerprints_neither_show_nor_confirm_the_value_of_a_variable(
    words: Project,
    mapreduce: Call,
    config: ClusterConfig,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    words.edit("def tokenize(line):", 'PIN = os.environ["PIN"]\ndef tokenize(line, pin=PIN):')
    words.edit("return line.split()", "return PIN and line.split()")
    secrets = "--env", "PIN=4711", "--env", "TZ=Pacific/Nauru"
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    done(mapreduce("run", words.source, words.inputs, "-o", tmp_path / "out", "--reuse", *secrets))
    local = b"".join(path.read_bytes() for path in tmp_path.glob("cache/*/reuse/*"))
    [guessed] = set(re.findall(rb"`PIN` in words.py.{2}([0-9a-f]{32})", local, re.DOTALL))

    words.run(*secrets)
    stored = b""
    with open_store(config) as store:
        for reading in store.multi_get(list(store.list(ENTRIES))).values():
            with contextlib.suppress(msgspec.DecodeError):  # skip entries that are not records
                content = msgspec.msgpack.decode(reading.value, type=CacheEntry).content
                manifest = msgspec.msgpack.decode(content, type=files.Manifest)
                stored += b"".join(files.read_range(store, manifest, 0, manifest.size_bytes))
    assert b"`PIN` in words.py" in stored
    assert guessed not in stored
    assert b"Nauru" not in stored
    assert words.run(*secrets).tasks == NONE


def test_cache_command_lists_and_clears_the_local_and_cluster_caches(
    words: Project, mapreduce: Call, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def jobs(*arguments: str) -> dict[str, list[str]]:
        listed = json.loads(done(mapreduce("cache", *arguments, "--json")).stdout)
        return {place: [one["job"] for one in listed[place]["jobs"]] for place in listed}

    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    words.run()
    local = "-o", tmp_path / "out", "--runner", "inline", "--reuse"
    done(mapreduce("run", words.source, words.inputs, *local))
    assert jobs("list", "wor*") == {"local": ["words"], "cluster": ["words"]}
    assert jobs("list", "other", "--cluster") == {"cluster": []}
    wait_until(lambda: "in use" not in done(mapreduce("cache")).stdout, "the end of the job")
    assert done(mapreduce("cache", "clear", "other")).stdout.count("removed 0 entries") == 2
    done(mapreduce("cache", "clear", "words", "--local"))
    assert jobs("list", "words") == {"local": [], "cluster": ["words"]}
    assert json.loads(done(mapreduce("cache", "clear", "--json")).stdout)["cluster"]["entries"]
    assert jobs() == {"local": [], "cluster": []}
    assert done(mapreduce("output", "words")).stdout
    assert words.run().tasks == ALL


def test_cache_command_uses_only_the_local_cache_without_a_cluster(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    monkeypatch.delenv("DYNAMO_CONFIG", raising=False)
    assert done(CliRunner().invoke(main, ["cache"])).stdout.startswith(f"local cache in {tmp_path}")
    failed(CliRunner().invoke(main, ["cache", "--cluster"]), 2, "cluster.ini")
    failed(CliRunner().invoke(main, ["cache", "claer"]), 2, "'claer' is not one of")
