"""Tests that one user's data can't run code in another user's process or control their terminal."""

import contextlib
import io
import os
import pty
import subprocess
import sys
import time
import zlib
from pathlib import Path, PurePosixPath

import msgspec
import pytest
from click.testing import CliRunner
from msgspec.structs import replace

from dynamo import files
from dynamo.cli.mapreduce import main
from dynamo.errors import DynamoError
from dynamo.files.manifest import Chunk, digest_of
from dynamo.keyfiles import Role
from mapreduce import Cluster, Dataset, Input, Job, Mapper, Reducer, Step
from mapreduce.cluster.launch.cluster_keys import SETTING
from mapreduce.engine.plan import store_keys
from mapreduce.engine.runs.subjob import Subjob
from mapreduce.errors import BadRecord, JobError, JobFailed, OutputChanged
from mapreduce.runners.spark import context as spark_context
from tests.integration.keyed_cluster import environment, put, started
from tests.mapreduce.data.formats.reads import encoded
from tests.mapreduce.sandboxes import needs_bwrap
from tests.support.spark import needs_spark, stop_java
from tests.support.waiting import DEADLINE_S, wait_until

pytestmark = pytest.mark.slow

OBJECTS = [(number, PurePosixPath(f"/{number}")) for number in range(200)]
"""Pairs that are harmless but contain objects, so only a trusted pickle may load them."""
NUMBERS = "range:4"
"""The input from which `paths_mapper` produces OBJECTS, with one task per number."""
CONTROLS = "\x1b]2;x\x07\x9b\x08"
ESCAPED = r"\x1b]2;x\x07\x9b\x08"


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with started(tmp_path_factory.mktemp("shared")) as cluster:
        yield cluster


@pytest.fixture(scope="module")
def ann(cluster):
    with Cluster(cluster.config.path, key=cluster.add("ann", Role.USER)) as hers:
        yield hers


@pytest.fixture(scope="module")
def eve(cluster):
    with Cluster(cluster.config.path, key=cluster.add("eve", Role.USER)) as hers:
        yield hers


def run_as_ann(cluster, *words):
    return CliRunner().invoke(main, words, env=environment(cluster), color=True)


def paths_mapper():
    class Paths(Mapper):
        def map(self, key, value):
            return [(number, PurePosixPath(f"/{number}")) for number in range(value, 200, 4)]

    return Paths


def objects_of(user, name, output_format="pickle", **options):
    job = Job(name, mapper=paths_mapper(), reducer=Reducer, output_format=output_format, **options)
    return user.submit(job, NUMBERS, name=name, output=f"/out/{name}").results()


def read_in_a_job(user, path, input_format="pickle"):
    job = Job("read", mapper=Mapper, input_format=input_format, split_bytes=900, max_attempts=1)
    return sorted(user.submit(job, path).results())


@pytest.mark.max_cases(slow=1)
@pytest.mark.parametrize(
    ("name", "output_format", "merged"),
    [("parts", "pickle", False), ("one", "pickle", True), ("small", "pickle:compress=gzip", False)],
)
def test_pickled_result_loads_until_another_user_changes_it(
    cluster, ann, eve, name, output_format, merged
):
    result = objects_of(ann, name, output_format, reducers=2, merged=merged, total_order=True)
    assert list(result) == read_in_a_job(ann, result.output) == OBJECTS
    put(eve, f"{result.output}/{result.parts[-1]}", encoded(output_format, [(1, "forged")]))
    for changed in result, ann.job(name).results(trust=True):
        with pytest.raises(OutputChanged):
            list(changed)
    assert "was changed after" in run_as_ann(cluster, "output", name, "--merged").stderr
    with pytest.raises(JobFailed, match="was changed after"):
        read_in_a_job(ann, result.output)


def test_pickle_file_added_to_job_output_by_another_user_is_not_trusted(cluster, ann, eve):
    result = objects_of(ann, "added")
    put(eve, "/out/added/part-00007", encoded("pickle", OBJECTS))
    assert sorted(result) == OBJECTS
    assert "was changed after" in run_as_ann(cluster, "output", "added", "--merged").stderr
    with pytest.raises(JobFailed, match="only as plain data"):
        read_in_a_job(ann, result.output)


def test_other_user_cannot_overwrite_the_output_digests_of_a_run(ann, eve):
    objects_of(ann, "reserved")
    run = ann.job("reserved").record()["run"]
    with pytest.raises(DynamoError, match="may not write"):
        eve.store.delete(next(eve.store.list(store_keys.output_digests(run))))
    with pytest.raises(JobError, match="is a run of job 'reserved'"):
        objects_of(eve, run)


def test_inline_result_of_another_user_is_read_only_and_untrusted_by_default(ann, eve):
    paths = Dataset.range(1).map(lambda number: PurePosixPath(f"/{number}"))
    assert paths.collect(cluster=eve, name="small") == [PurePosixPath("/0")]
    [job] = ann.jobs("small-*")
    assert job.record()["has_inline_output"]
    with pytest.raises(BadRecord, match="only as plain data"):
        list(job.results())
    assert list(job.results(trust=True)) == [PurePosixPath("/0")]
    with pytest.raises(DynamoError, match="may not write"):
        ann.store.put(store_keys.inline_output(job.record()["run"]), b"")


def test_pickled_objects_of_another_user_load_only_with_trust(cluster, ann, eve):
    objects_of(eve, "hers")
    with pytest.raises(BadRecord, match="only as plain data"):
        list(ann.job("hers").results())
    with pytest.raises(JobFailed, match="only as plain data"):
        read_in_a_job(ann, "/out/hers")
    assert sorted(ann.job("hers").results(trust=True)) == OBJECTS
    assert read_in_a_job(ann, "/out/hers", "pickle:trust=yes") == OBJECTS
    for words in ("output", "hers", "--merged"), ("replay", "hers", "map-00000"):
        assert "--trust" in run_as_ann(cluster, *words).stderr
        assert run_as_ann(cluster, *words, "--trust").stdout.startswith("0\t/0\n")
    assert "--trust" in run_as_ann(cluster, "run_job", "hers", "--update").stderr


def test_plain_data_of_another_user_loads_without_trust(ann, eve):
    result = eve.submit(Job("plain", mapper=Mapper), "range:3", name="plain").results()
    assert len(list(result)) == 3
    assert list(ann.job("plain").results()) == read_in_a_job(ann, result.output) == list(result)


def test_output_without_digests_is_untrusted_even_for_its_owner(cluster, ann, eve):
    """Deleting the output digests imitates an older release, which did not store them."""
    objects_of(ann, "older")
    with cluster.client(cluster.server_key) as store:
        store.multi_delete(store.list(store_keys.output_digests(ann.job("older").record()["run"])))
    with pytest.raises(BadRecord, match="only as plain data"):
        list(ann.job("older").results())
    assert sorted(ann.job("older").results(trust=True)) == OBJECTS


@pytest.mark.max_cases(slow=1)
@pytest.mark.parametrize("change", ["none", "added", "chunks"])
def test_job_fails_if_another_user_changes_its_intermediate_data(ann, eve, tmp_path, change):
    class Held(Mapper):
        def setup(self):
            (tmp_path / "waits").touch()
            while not (tmp_path / "go").exists():
                time.sleep(0.01)

    first = Step(mapper=paths_mapper(), reducer=Reducer, reducers=1)
    job = Job("steps", steps=[first, Step(mapper=Held), Step(mapper=Mapper)], max_attempts=1)
    handle = ann.submit(job, NUMBERS)
    wait_until((tmp_path / "waits").exists, "the second step")
    folder = f"/_runs/{handle.record()['run']}"
    if change == "added":
        put(eve, f"{folder}/step-2/part-00009", encoded("pickle", [(1, "forged")]))
    elif change == "chunks":
        change_in_place(eve.store, f"{folder}/step-1/part-00000")
    (tmp_path / "go").touch()
    if change == "none":
        assert list(handle.results()) == OBJECTS
    else:
        # The step that reads the changed file is already planned, so it notices the new file
        # version.
        says = {"added": "was changed after", "chunks": "step-1/part-00000' was changed or removed"}
        with pytest.raises(JobFailed, match=says[change]):
            handle.results()


@pytest.mark.max_cases(slow=1)
@pytest.mark.parametrize(
    ("change", "says"),
    [("none", ""), ("first step", "was changed after"), ("file", "only as plain data")],
)
def test_each_join_input_is_checked_for_tampering_and_trust_separately(
    ann, eve, tmp_path, change, says
):
    class Held(Mapper):
        def cleanup(self):
            (tmp_path / "waits").touch()
            while not (tmp_path / "go").exists():
                time.sleep(0.01)

    path = f"/joined/{change}"
    put(eve, path, encoded("pickle", OBJECTS if change == "file" else [(200, "plain")]))
    first, second = Step(mapper=paths_mapper(), reducer=Reducer), Step(mapper=Held)
    join = Step(inputs=[second, first, Input(path, "pickle")])
    handle = ann.submit(Job("join", steps=[first, second, join], max_attempts=1), NUMBERS)
    wait_until((tmp_path / "waits").exists, "the second step to have read the first")
    if change == "first step":
        change_in_place(eve.store, f"/_runs/{handle.record()['run']}/step-1/part-00000")
    (tmp_path / "go").touch()
    if change == "none":
        assert list(handle.results()) == [*OBJECTS, *OBJECTS, (200, "plain")]
    else:
        with pytest.raises(JobFailed, match=says):
            handle.results()


def change_in_place(store, path):
    """Change a one-chunk file and its checksums, keeping its size, timestamp and chunk keys."""
    manifest = files.stat(store, path)
    content = b"".join(files.read(store, path))[::-1]
    store.put(manifest.chunk_keys[0], content)
    extent = replace(manifest.extents[0], chunks=(Chunk(len(content), zlib.crc32(content)),))
    changed = replace(manifest, extents=(extent,), digests=digest_of(content))
    store.put(path, msgspec.msgpack.encode(changed))


@pytest.mark.long
@needs_bwrap
def test_sandboxed_tasks_reject_untrusted_and_tampered_pickles(tmp_path):
    with (
        started(tmp_path, worker_settings="sandbox = bwrap") as cluster,
        Cluster(cluster.config.path, key=cluster.add("ann", Role.USER)) as ann,
        Cluster(cluster.config.path, key=cluster.add("eve", Role.USER)) as eve,
    ):
        job = Job(
            "steps", steps=[Step(mapper=paths_mapper(), reducer=Reducer), Step(mapper=Mapper)]
        )
        result = ann.submit(job, NUMBERS).results()
        assert sorted(result) == read_in_a_job(ann, result.output) == OBJECTS
        with pytest.raises(JobFailed, match="only as plain data"):
            read_in_a_job(eve, result.output)
        put(eve, f"{result.output}/{result.parts[0]}", encoded("pickle", [(1, "forged")]))
        with pytest.raises(JobFailed, match="was changed after"):
            read_in_a_job(ann, result.output)


@pytest.fixture(scope="module")
def spark(cluster, ann):
    settings = {f"spark.executorEnv.{name}": value for name, value in environment(cluster).items()}
    with spark_context.opened(spark_context.DEFAULTS, "local[1]", settings):
        yield
    stop_java()


@pytest.fixture
def as_ann(cluster, ann, monkeypatch):
    for name, value in environment(cluster).items():
        monkeypatch.setenv(name, value)


@pytest.fixture(
    scope="module", params=["inline", "local", pytest.param("spark", marks=needs_spark)]
)
def runner(request):
    if request.param == "spark":
        request.getfixturevalue("spark")
    return request.param


def read_outside(runner, url, input_format="pickle"):
    return sorted(Job("read", mapper=Mapper, input_format=input_format).run(url, runner=runner))


@pytest.mark.max_cases(slow=1)
@pytest.mark.usefixtures("as_ann")
def test_every_runner_rejects_untrusted_and_tampered_pickle_input(cluster, ann, eve, runner):
    result = objects_of(ann, runner, reducers=1)
    url = f"dynamo://{cluster.nodes[0]}{result.output}"
    assert read_outside(runner, url) == OBJECTS
    put(eve, f"{result.output}/part-00007", encoded("pickle", OBJECTS))
    with pytest.raises(DynamoError, match="only as plain data"):
        read_outside(runner, f"{url}/part-00007")
    put(eve, f"{result.output}/part-00000", encoded("pickle", [(1, "forged")]))
    with pytest.raises(DynamoError, match="was changed after"):
        read_outside(runner, f"dynamo://{result.output}/part-00000")


@pytest.mark.usefixtures("as_ann")
@pytest.mark.parametrize(
    "url", ["dynamo:///up/{}", "dynamo:///u*/{}", "simplecache::dynamo:///up/{}"]
)
def test_uploaded_pickles_are_untrusted_under_every_url_form(eve, url):
    put(eve, "/up/plain", encoded("pickle", [(1, "one")]))
    put(eve, "/up/objects", encoded("pickle", OBJECTS))
    assert read_outside("inline", url.format("plain")) == [(1, "one")]
    with pytest.raises(DynamoError, match="only as plain data"):
        read_outside("inline", url.format("objects"))
    assert read_outside("inline", url.format("objects"), "pickle:trust=yes") == OBJECTS


@pytest.mark.max_cases(slow=1)
@pytest.mark.parametrize("settings", ["", SETTING], ids=["no keys", "one person"])
def test_uploaded_pickles_are_trusted_on_a_single_user_cluster(tmp_path, monkeypatch, settings):
    with started(tmp_path, settings) as cluster:
        key = cluster.add("ann", Role.USER) if settings else ""
        monkeypatch.setenv("DYNAMO_KEY", key)
        with cluster.client(key) as store:
            files.write(store, "/objects", io.BytesIO(encoded("pickle", OBJECTS)))
        assert read_outside("inline", f"dynamo://{cluster.nodes[0]}/objects") == OBJECTS


@pytest.mark.max_cases(slow=3)
@pytest.mark.parametrize("merged", [False, True])
@pytest.mark.usefixtures("as_ann")
def test_every_runner_detects_a_tampered_result(eve, runner, merged):
    last = Step(mapper=Mapper, reducer=Reducer, reducers=2, total_order=True)
    job = Job(
        "steps", steps=[Step(mapper=paths_mapper()), last], output_format="pickle", merged=merged
    )
    folder = f"/out/{runner}-{merged}"
    result = job.run(NUMBERS, output=f"dynamo://{folder}", runner=runner)
    assert list(result) == OBJECTS
    put(eve, f"{folder}/{result.parts[-1]}", encoded("pickle", [(1, "forged")]))
    with pytest.raises(OutputChanged):
        list(result)


@needs_spark
@pytest.mark.usefixtures("spark", "as_ann")
def test_spark_runner_detects_tampered_intermediate_data(eve, monkeypatch):
    finish = Subjob.finish

    def change_and_finish(*arguments):
        [path] = (key for key in eve.store.list("/out/between/") if key.endswith("/part-00000"))
        forged = encoded("pickle", [(7, 7)])
        assert len(forged) == files.stat(eve.store, path).size_bytes
        put(eve, path, forged)
        finish(*arguments)

    monkeypatch.setattr(Subjob, "finish", change_and_finish)
    job = Job(
        "steps", steps=[Step(mapper=Mapper, reducer=Reducer, reducers=1), Step(mapper=Mapper)]
    )
    with pytest.raises(JobFailed, match="was changed after"):
        job.run("range:1", output="dynamo:///out/between", runner="spark")


def test_control_characters_of_a_job_are_shown_as_escapes(cluster, ann, eve, capsys):
    class Noisy(Mapper):
        def map(self, key, value):
            print(CONTROLS)
            self.context.count(CONTROLS)
            yield key, value

    class Fails(Reducer):
        def reduce(self, key, values):
            raise ValueError(CONTROLS)

    job = Job("noisy", mapper=Noisy, reducer=Fails, max_attempts=1)
    eve.submit(job, "range:1", name="noisy", output=f"/out/{CONTROLS}")
    ann.job("noisy").wait(printed=True)
    with pytest.raises(JobFailed) as failure:
        ann.job("noisy").results()
    wait_until(lambda: ann.job("noisy").logs("map"), "the log")
    assert CONTROLS not in capsys.readouterr().err
    commands = ["status", "noisy"], ["logs", "noisy"], ["jobs"]
    for shown in str(failure.value), *(run_as_ann(cluster, *words).output for words in commands):
        assert ESCAPED in shown
        assert not set("\x07\x9b\x08") & set(shown)


def test_ls_escapes_control_characters_for_a_terminal_but_not_for_a_pipe(cluster, ann, eve):
    eve.store.put(f"odd{CONTROLS}", b"")

    def ls(stdout):
        command = [Path(sys.executable).with_name("dynamo"), "ls", "odd"]
        env = os.environ | environment(cluster)
        return subprocess.run(command, stdout=stdout, env=env, timeout=DEADLINE_S, check=True)

    assert ls(subprocess.PIPE).stdout.decode() == f"odd{CONTROLS}\n"
    with contextlib.ExitStack() as stack:
        screen, terminal = (stack.enter_context(os.fdopen(fd, "rb")) for fd in pty.openpty())
        ls(terminal)
        assert screen.readline().decode().strip() == f"odd{ESCAPED}"


def test_reuse_cache_is_private_to_each_user(cluster, ann, eve):
    def reused(user):
        job = Job("cached", mapper=paths_mapper(), reducer=Reducer, reuse=True)
        return user.run(job, NUMBERS).summary["steps"][0]["map"]["reused"] > 0

    assert [reused(user) for user in (ann, ann, eve, eve)] == [False, True, False, True]
    entry = next(eve.store.list("piece:cache:entry:ann:"))
    with pytest.raises(DynamoError, match="may not write keys that begin with piece:"):
        eve.store.put(entry, b"")
    assert "needs the role admin" in run_as_ann(cluster, "cache", "clear", "--all-users").stderr

    def cleared():
        assert run_as_ann(cluster, "cache", "clear", "--cluster").exit_code == 0
        return not any(ann.store.list("piece:cache:entry:ann:"))

    wait_until(cleared, "the end of ann's jobs")
    assert [reused(user) for user in (eve, ann)] == [True, False]


@pytest.mark.long
@needs_bwrap
def test_sandboxed_reducers_reuse_map_output_of_an_earlier_run(tmp_path):
    class Bulky(Mapper):
        def map(self, key, value):
            yield value, os.urandom(1 << 14)  # too large to be sent inline with the task's result

    class Last(Reducer):
        def reduce(self, key, values):
            yield key, "last"

    with (
        started(tmp_path, worker_settings="sandbox = bwrap") as boxed,
        Cluster(boxed.config.path) as client,
    ):
        for reducer in Reducer, Last:
            job = Job("boxed", mapper=Bulky, reducer=reducer, reuse=True)
            result = client.run(job, "range:2")
        assert result.summary["steps"][0]["map"]["reused"]
        assert sorted(result) == [(0, "last"), (1, "last")]
