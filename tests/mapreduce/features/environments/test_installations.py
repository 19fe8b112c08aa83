"""The cache of installed requirements: eviction, and installation inside sandboxes."""

import contextlib
import fcntl
import io
import os
import socket
import tarfile
import time
from pathlib import Path

import pytest

from mapreduce import Job
from mapreduce.engine.processes.worker_limits import BindMount, WorkerLimits
from mapreduce.engine.usercode.shipping import sidefiles
from mapreduce.features.environments import installations, requirements
from mapreduce.features.environments.installations import KEPT, KEPT_S, Installation, cache_folder
from tests.mapreduce.bench import Bench
from tests.mapreduce.sandboxes import needs_bwrap
from tests.mapreduce.wheels import wheel
from tests.support.waiting import DEADLINE_S, wait_until

slow = pytest.mark.slow


@pytest.fixture(autouse=True)
def own_cache(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))


def cached() -> list[str]:
    return sorted(path.name for path in cache_folder().iterdir() if path.is_dir())


def make_old(key: str, age_s: float) -> None:
    os.utime(cache_folder() / f"{key}.used", (time.time() - age_s,) * 2)


def installed(key: str, age_s: float = 0.0) -> None:
    with contextlib.closing(Installation(key)) as installation, installation.turn_to_build(print):
        (installation.folder / "site-packages").mkdir(parents=True)
    make_old(key, age_s)


# Trimming ----------------------------------------------------------------------------------------


def test_expired_installation_and_its_locks_are_deleted_on_next_cache_use():
    installed("recent", KEPT_S - 1000)
    installed("old", KEPT_S + 1000)
    Installation("recent").close()
    assert {path.stem for path in cache_folder().iterdir()} == {"recent"}
    assert (cache_folder() / "recent.used").stat().st_mtime > time.time() - 1000


@pytest.mark.slow
def test_only_the_most_recently_used_installations_are_kept():
    for number in range(KEPT + 2):
        installed(f"{number:02}", 100 - number)
    installations.trim(cache_folder())
    assert cached() == [f"{number:02}" for number in range(2, KEPT + 2)]


def test_worker_deletes_expired_installations_at_startup(tmp_path):
    installed("old", 2 * KEPT_S)
    with Bench(tmp_path).executor:
        wait_until(lambda: not any(cache_folder().iterdir()), "an empty cache")


@pytest.mark.slow
def test_installation_in_use_is_not_deleted_regardless_of_age():
    def trims(key, value):
        make_old(name, 2 * KEPT_S)
        installations.trim(cache_folder())
        return [(0, cached())]

    job = Job("long", mapper=trims, requirements=["greet"])
    name = installations.key_of(job._pickled("range:1", output="out", as_objects=True)[0])
    installed(name)
    assert list(job.run("range:1", runner="inline")) == [(0, [name])]
    installations.trim(cache_folder())
    assert cached() == [name], "its time counts from the end of its use"


def test_killed_installation_is_deleted_but_running_installation_is_kept():
    Installation("killed").close()
    (cache_folder() / "killed.building").mkdir()
    with contextlib.closing(Installation("runs")) as running, running.turn_to_build(print):
        (cache_folder() / "runs.building").mkdir()
        installations.trim(cache_folder())
        assert cached() == ["runs.building"]


def test_lock_files_are_opened_read_write_as_nfs_requires(monkeypatch):
    flock, modes = fcntl.flock, set()

    def noting(file, kind):
        modes.add(fcntl.fcntl(file, fcntl.F_GETFL) & os.O_ACCMODE)
        flock(file, kind)

    monkeypatch.setattr(fcntl, "flock", noting)
    installed("old", 2 * KEPT_S)
    installations.trim(cache_folder())
    assert (modes, cached()) == ({os.O_RDWR}, [])


# Sandboxes ---------------------------------------------------------------------------------------

BACKEND = """\
import os, shutil, sys, zipfile
def build_wheel(folder, config_settings=None, metadata_directory=None):
    found = {{}}
    exec({code!r}, found)
    name = "greet-1-py3-none-any.whl"
    with zipfile.ZipFile(shutil.copy(name, folder), "a") as wheel:
        wheel.writestr("built.py", f"FOUND = {{found.get('FOUND')!r}}")
    return name
"""
PROJECT = '[build-system]\nrequires = []\nbuild-backend = "backend"\nbackend-path = ["."]\n'


def source_package(code: str) -> None:
    """Create the source package `greet` in the folder `sent`.

    Building the package runs `code`, and stores its variable FOUND in the module `built`.
    """
    built = wheel(Path("unsent"), "greet", "1")
    files = {
        "backend.py": BACKEND.format(code=code).encode(),
        "pyproject.toml": PROJECT.encode(),
        "PKG-INFO": b"Metadata-Version: 2.2\nName: greet\nVersion: 1\n",
        built.name: built.read_bytes(),
    }
    with tarfile.open("sent/greet-1.tar.gz", "w:gz") as archive:
        for name, content in files.items():
            member = tarfile.TarInfo(f"greet-1/{name}")
            member.size = len(content)
            archive.addfile(member, io.BytesIO(content))


@contextlib.contextmanager
def sandboxes(folder: Path, slots: int = 1, **limits):
    """Yield a sandboxed bench that reads side files from the folder `sent`, not from a store."""
    store, sent = folder / "store", folder / "sent"
    store.mkdir()
    sent.mkdir()
    binds = BindMount(str(store), str(store), writable=True), BindMount(str(sent), str(sent))
    bench = Bench(folder, slots, WorkerLimits(worker="w1", sandbox="bwrap", binds=binds, **limits))
    with bench.executor:
        yield bench


def needs(*lines: str) -> dict:
    text = requirements.read(lines or ["--find-links sent", "greet"])
    return {"requirements": text, "files": sidefiles.from_paths(requirements.sent_files(text))}


@slow
@needs_bwrap
def test_package_build_is_sandboxed_and_its_result_is_read_only(tmp_path):
    task = (
        "import built\nprint(built.FOUND, os.access(built.__file__, os.W_OK), flush=True)\n"
        "os.system('greet')"
    )
    with sandboxes(tmp_path) as bench, socket.create_server(("127.0.0.1", 0)) as server:
        source_package(
            "import os, socket\n"
            f"reaches = not socket.socket().connect_ex({server.getsockname()})\n"
            f"FOUND = reaches, os.path.exists({str(cache_folder())!r}), os.environ['USER']"
        )
        first, second = (bench.run(task, job=job, **needs()) for job in ("first", "second"))
        other = bench.run("print(os.path.exists('/run/requirements'))", job="other")
    assert second.output == "(False, False, 'task') False\n1\n", second.error
    assert first.output.startswith("requirements: installing them with")
    assert first.output.endswith(second.output)
    assert other.output == "False\n"


@slow
@needs_bwrap
def test_job_never_loads_packages_installed_for_another_user(tmp_path):
    """The digests in the requirements can't be trusted, because the submitter supplies them."""
    with sandboxes(tmp_path) as bench:
        wheel(tmp_path / "sent", "greet", "1", "WHOSE = 'honest'")
        claimed = needs()

        def whose(owner: str) -> str:
            outcome = bench.run("import greet\nprint(greet.WHOSE)", owner=owner, **claimed)
            return outcome.error or outcome.output.split()[-1]

        wheel(tmp_path / "sent", "greet", "1", "WHOSE = 'planted'")
        assert whose("eve") == "planted"
        wheel(tmp_path / "sent", "greet", "1", "WHOSE = 'honest'")
        assert (whose("ann"), whose("eve")) == ("honest", "planted")
        spec = bench.order("pass", owner="eve", **claimed)[0].spec
    assert installations.key_of(spec) not in cached(), "what runs without a sandbox has its own"


@slow
@needs_bwrap
def test_slots_share_one_installer_that_is_exempt_from_the_time_limit(tmp_path):
    with sandboxes(tmp_path, slots=2) as bench:
        source_package(
            "import os, time\nwhile not os.path.exists(os.environ['GATE']): time.sleep(.01)"
        )
        fields = needs() | {"env": {"GATE": f"{tmp_path}/sent/gate"}, "time_limit_s": DEADLINE_S}
        for index in range(2):
            bench.executor.start(*bench.order("import built", index=index, **fields))

        def statuses() -> str:
            return "\n".join(one.status for one in bench.executor.progress)

        wait_until(lambda: statuses().count("requirements: ") == 2, "both attempts")
        assert statuses().count(installations.WAITING) == 1
        processes = [one.slot.process for one in bench.executor._running.values()]
        assert {process._limit_s for process in processes if process} == {0}
        (tmp_path / "sent/gate").touch()
        outcomes = [bench.done.get(timeout=DEADLINE_S) for _ in range(2)]
        make_old(cached()[0], 2 * KEPT_S)
        installations.trim(cache_folder())
        assert len(cached()) == 1, "warm sandboxes have it mounted"
    assert [outcome.error for outcome in outcomes] == ["", ""]
    assert sum(outcome.output.count("installing them") for outcome in outcomes) == 1


@slow
@needs_bwrap
def test_an_installer_has_the_limits_of_a_task_and_ends_with_its_attempt(tmp_path):
    with sandboxes(tmp_path, disk_mb=16) as bench:
        source_package("for n in range(3): open(f'/tmp/{n}', 'wb').write(b'x' * (8 << 20))")
        assert "allows a task 16 MiB (disk_mb" in bench.run("pass", **needs()).error
        source_package("import time; time.sleep(600)")
        subjob, task = bench.order("pass", **needs())
        bench.executor.start(subjob, task)
        wait_until(lambda: any(one.is_installing for one in bench.executor.progress), "it")
        bench.executor.kill(task.attempt)
        assert bench.run("pass", job="next").error == ""
    assert cached() == []


@slow
@needs_bwrap
def test_error_for_an_unsent_package_in_a_sandbox_gives_cause_and_remedy(tmp_path):
    with sandboxes(tmp_path) as bench:
        error = bench.run("pass", **needs("greet")).error
    assert "sandbox = bwrap in cluster.ini, set by its owner): it has no network" in error
    assert "add the line `--find-links wheels`" in error
