"""Tests job resources, environment variables and requirements on a multi-user cluster."""

import contextlib
import io
import os
import shutil
import zipfile
from pathlib import Path

import psutil
import pytest
from click.testing import CliRunner

from dynamo import files
from dynamo.cli.mapreduce import main
from dynamo.cli.ui.cached_queries import Questions
from dynamo.config import load
from dynamo.keyfiles import Role
from mapreduce import Cluster, Job
from mapreduce.cluster import records
from mapreduce.cluster.launch.cluster_keys import SETTING
from mapreduce.cluster.launch.loopback import write_config
from mapreduce.errors import JobError
from tests.cli.ui.fake_cluster import shown
from tests.integration.keyed_cluster import KeyedCluster
from tests.integration.metrics_endpoints import addresses, read, with_metrics
from tests.mapreduce.sandboxes import needs_bwrap
from tests.mapreduce.wheels import wheel
from tests.support.running import running
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow

# Jobs store this file's source, so the secret that tests search for must not appear in it.
SECRET = "correct horse".replace(" ", "-")
PIN = "q7z"
SOURCE = """\
import os
from mapreduce import Mapper
class MyMapper(Mapper):
    def map(self, key, value):
        print("using", os.environ["TOKEN"])
        yield os.environ["TOKEN"].upper(), os.getenv("CUDA_VISIBLE_DEVICES", "")
"""


@contextlib.contextmanager
def started(folder, more="", has_metrics=False, **options):
    """Run a cluster with access keys, adding `more` to the last worker's configuration."""
    path = write_config(folder, nodes=1, slots=1, settings=SETTING, **options).path
    path.write_text(path.read_text() + more)
    config = with_metrics(load(path)) if has_metrics else load(path)
    with running(config) as servers:
        with Cluster(path) as admin:
            files.write(admin.store, "/in", io.BytesIO(b"a\n"))
        yield KeyedCluster(config, servers, folder)


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    folder = tmp_path_factory.mktemp("needs")
    with pytest.MonkeyPatch.context() as patch:
        patch.delenv("CUDA_VISIBLE_DEVICES", raising=False)
        patch.setenv("XDG_CACHE_HOME", str(folder / "cache"))
        more = "cpus = 64\nmemory = 1 TiB\ngpus = 2\n"
        with started(folder, more, has_metrics=True, workers=2) as cluster:
            for name in ("ann", "eve"):
                cluster.add(name, Role.USER)
            (folder / "job.py").write_text(SOURCE)
            yield cluster


def run_command(cluster, *words, user="ann"):
    env = {
        "DYNAMO_KEY": f"{cluster.folder}/{user}.key",
        "DYNAMO_CONFIG": str(cluster.config.path),
    }
    return CliRunner().invoke(main, list(map(str, words)), env=env)


def create(cluster, name, *words, user="ann"):
    source = cluster.folder / "job.py"
    given = "--input", "/in", "--output", f"/out/{name}", "--reducers", "0"
    result = run_command(cluster, "new_job", name, source, *given, *words, user=user)
    assert result.exit_code == 0, result.output


def connect_as(cluster, name):
    return Cluster(cluster.config.path, key=cluster.folder / f"{name}.key")


def restart(cluster, server, between=lambda: None):
    assert run_command(cluster, "down", server).exit_code == 0
    between()
    cluster.processes.up(say=lambda line: None)


def test_task_runs_on_the_worker_that_has_the_requested_resources(cluster):
    assert "64 CPUs, 1024 GiB, 2 GPUs" in run_command(cluster, "status").stdout
    create(cluster, "gpus", "--gpus", "2", "--cpus", "50", "--memory", "1TB", "--env", "TOKEN=x")
    assert run_command(cluster, "run_job", "gpus", "--wait").exit_code == 0
    assert run_command(cluster, "output", "gpus").stdout == "X\t0,1\n"


def test_resource_request_that_no_worker_can_meet_is_refused(cluster):
    create(cluster, "huge", "--gpus", "3")
    refusal = run_command(cluster, "run_job", "huge").stderr
    assert "asks for 3 GPUs, but w1 has " in refusal
    with connect_as(cluster, "ann") as ann, pytest.raises(JobError, match="w2 has 64 CPUs"):
        ann.submit(Job("huge", cpus=65), "/in")


def test_secret_env_value_is_hidden_from_other_users_and_logs(cluster):
    create(cluster, "hers", "--env", f"TOKEN={SECRET}")
    restart(cluster, "master-m1")
    for words in ("--wait",), ("--wait", "--update"):
        assert "using ***" in run_command(cluster, "run_job", "hers", *words).output
        assert run_command(cluster, "output", "hers").stdout.strip() == SECRET.upper()
    with connect_as(cluster, "eve") as eve:
        stored = eve.store.multi_get(list(eve.store.list("")))
    seen = [value for reading in stored.values() for value in reading.values]
    for words in ("status", "hers", "--json"), ("jobs", "--json"), ("logs", "hers"):
        seen.append(run_command(cluster, *words, user="eve").stdout_bytes)
    seen += [path.read_bytes() for path in cluster.folder.rglob("*.log") if "logs" in path.parts]
    assert any(b"using ***" in text for text in seen)
    assert not any(SECRET.encode() in text for text in seen)
    assert cluster.config.masters[0].data.stat().st_mode & 0o077 == 0


TALKS = """\
import os, time
from mapreduce import Mapper
class MyMapper(Mapper):
    def map(self, key, value):
        token = os.environ["TOKEN"]
        print(f"printed {token} PIN={os.environ['PIN']}")
        if self.context.task.endswith(".1"):
            raise ValueError(f"raised {token}")
        self.context.count(f"counted {token}")
        self.context.status = f"status {token}"
        while not os.path.exists(self.context.params["gate"]):
            time.sleep(0.01)
        return []
"""


@pytest.mark.long
def test_dashboard_and_metrics_do_not_expose_secret_env_values(cluster, tmp_path, monkeypatch):
    def look(*expected):
        pages = "/jobs", "/jobs/talks", "/jobs/talks/runs", "/cluster"
        item = "/data/item?key=/out/talks/_SUCCESS"
        seen.extend(shown(questions, page).text for page in (*pages, item))
        return all(any(text in page for page in seen) for text in expected)

    (tmp_path / "job.py").write_text(TALKS)
    given = "--input", "/in", "--output", "/out/talks", "--set", f"gate={tmp_path}/gate"
    env = "--reducers", "0", "--env", f"TOKEN={SECRET}", "--env", f"PIN={PIN}"
    assert (
        "PIN has"
        in run_command(cluster, "new_job", "talks", tmp_path / "job.py", *given, *env).stderr
    )
    assert run_command(cluster, "run_job", "talks").exit_code == 0
    monkeypatch.setenv("DYNAMO_KEY", f"{cluster.folder}/eve.key")
    seen = []
    with contextlib.closing(Questions(cluster.config)) as questions:
        wait_until(lambda: look("printed *** PIN=***", "raised ***", "status ***"), "the job")
        seen.append(run_command(cluster, "status", "talks", "--json", user="eve").stdout)
        (tmp_path / "gate").touch()
        wait_until(lambda: look("counted ***", "Done in"), "its end")
    seen += map(read, addresses(cluster.config))
    for words in ("status", "talks"), ("history", "talks"), ("jobs",):
        seen.append(run_command(cluster, *words, "--json", user="eve").stdout)
    with connect_as(cluster, "eve") as eve:
        seen.append(str(eve.store.multi_get(list(eve.store.list("")))))
    assert not any(SECRET in text or f"PIN={PIN}" in text for text in seen)


def test_stored_token_of_a_secret_env_value_is_useless_to_another_user(cluster):
    def stored_env(name):
        with connect_as(cluster, "eve") as eve:
            return records.read_spec(eve.store, name)[0].env

    for name, user in ("first", "ann"), ("second", "ann"), ("guess", "eve"):
        create(cluster, name, "--env", f"TOKEN={SECRET}", user=user)
    token = stored_env("first")
    assert token == stored_env("second") != stored_env("guess")
    assert run_command(cluster, "rm", "first").exit_code == 0
    with connect_as(cluster, "eve") as eve, pytest.raises(JobError, match="have no value"):
        eve.submit(Job("first", env=token), "/in", name="first")


def test_job_asks_for_its_env_values_again_after_master_data_is_lost(cluster):
    create(cluster, "lost", "--env", f"TOKEN={SECRET}")
    restart(cluster, "master-m1", lambda: shutil.rmtree(cluster.config.masters[0].data))
    assert "again with --replace and --env TOKEN" in run_command(cluster, "run_job", "lost").stderr


def version_of_greet():
    def version(key, value):
        import greet

        return [(key, greet.__version__)]

    return version


@pytest.mark.long
def test_workers_install_a_wheel_that_is_sent_with_the_job(cluster, tmp_path):
    path = wheel(tmp_path, "greet", "4.0")
    job = Job("needs", mapper=version_of_greet(), requirements=["--no-index", str(path)])
    with connect_as(cluster, "ann") as ann:
        handle = ann.submit(job, "/in")
        path.unlink()
        assert list(handle.results()) == [(0, "4.0")]


@pytest.mark.long
def test_warning_names_workers_with_different_library_versions(tmp_path, monkeypatch):
    def install(version):
        folder = tmp_path / version / "site-packages"
        for name in ("greet", "unused"):
            zipfile.ZipFile(wheel(tmp_path, name, version)).extractall(folder)
        monkeypatch.setenv("PYTHONPATH", str(folder))

    def both_at_once(key, value):
        import time

        import greet

        Path(tmp_path, f"began-{greet.__version__}").touch()
        while len(list(tmp_path.glob("began-*"))) < 2:
            time.sleep(0.01)
        return []

    install("1.0")
    with started(tmp_path, workers=2) as cluster, Cluster(cluster.config.path) as admin:
        shutil.copy(cluster.server_key, tmp_path / "ann.key")
        restart(cluster, "worker-w2", lambda: install("2.0"))
        files.write(admin.store, "/in2", io.BytesIO(b"b\n"))
        wait_until(lambda: len(admin.workers()) == 2, "both workers")
        job = Job("mixed", mapper=both_at_once, task_per_file=True)
        [note] = (n for n in admin.run(job, "/in", "/in2").notes if n.topic == "warning")
    assert "different versions of greet: 1.0 on w1; 2.0 on w2" in note.text


@needs_bwrap
def test_sandboxed_task_receives_env_values_privately_and_shipped_requirements(
    tmp_path, monkeypatch
):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))

    def look(key, value):
        return [(os.environ["TOKEN"], b"TOKEN" in Path("/proc/1/cmdline").read_bytes())]

    with (
        started(tmp_path, workers=1, worker_settings="sandbox = bwrap") as cluster,
        Cluster(cluster.config.path) as admin,
    ):
        job = Job("inside", mapper=look, env={"TOKEN": SECRET})
        assert list(admin.run(job, "/in")) == [(SECRET, False)]
        [outside] = (p for server, p in cluster.processes.running().items() if "w1" in str(server))
        [bubblewrap] = (
            child for child in psutil.Process(outside.pid).children() if child.name() == "bwrap"
        )
        assert "TOKEN" not in bubblewrap.environ()
        wheel(tmp_path / "wheels", "front", "1.0", requires="greet")
        for version in ("1.0", "2.0"):
            wheel(tmp_path / "wheels", "greet", version)
        Path("pins.txt").write_text("greet<2")
        lines = ["--find-links wheels", "-c pins.txt", "front"]
        job = Job("needs", mapper=version_of_greet(), requirements=lines)
        assert list(admin.run(job, "/in")) == [(0, "1.0")]
