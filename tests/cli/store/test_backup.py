"""`dynamo backup` and `dynamo restore` between real clusters."""

import itertools
import json
import os
import re
import shutil
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest
from click.testing import CliRunner

from dynamo import files, keyfiles
from dynamo.cli.dynamo import main as dynamo_main
from dynamo.cli.mapreduce import main as mapreduce_main
from dynamo.net.client import Client
from mapreduce.cluster.connection import Connection
from mapreduce.cluster.launch.loopback import write_config
from tests.cli.conftest import done, failed
from tests.cli.pages import assert_prints, blocks, commands
from tests.dynamo.backup.stores import MIB, contents, fill, write
from tests.support.paths import ROOT
from tests.support.running import running
from tests.support.waiting import DEADLINE_S, wait_until

pytestmark = pytest.mark.slow

PAGE = (ROOT / "docs/operating/backups.md").read_text()
JOB = """
import os, time
from mapreduce import Mapper, Reducer
class MyMapper(Mapper):
    def map(self, key, value):
        print("seen", value)
        while os.path.exists(value):
            time.sleep(0.01)
        yield value[:2], 1
class MyReducer(Reducer):
    def reduce(self, key, values):
        yield key, sum(values)
"""


class Site:
    def __init__(self, config):
        self.config = config
        self.key = str(config.keys / keyfiles.SERVER_KEY) if config.keys else ""
        self.store = Client(config.node_addresses.values(), key=self.key, timeout_s=DEADLINE_S)
        self.master = Connection(config.master_addresses.values(), key=self.key)

    def dynamo(self, *arguments, main=dynamo_main):
        return CliRunner().invoke(main, [*map(str, arguments), "--config", str(self.config.path)])

    def mapreduce(self, *arguments):
        return done(self.dynamo(*arguments, main=mapreduce_main)).stdout

    def run(self, name, folder, lines, *options):
        (folder / "job.py").write_text(JOB)
        write(self.store, f"/in/{name}", lines.encode())
        paths = "--input", f"/in/{name}", "--output", f"/out/{name}"
        self.mapreduce("new_job", name, folder / "job.py", *paths, *options)
        self.mapreduce("run_job", name)

    def await_end(self, name):
        def ended():
            record = json.loads(self.store.get(f"job:{name}:status").value)
            return record["state"] != "running" and record["state"]

        return wait_until(ended, "the stored end of the job")

    def close(self):
        self.store.close()
        self.master.close()


def site_of(folder, **layout):
    config = write_config(folder, workers=1, slots=1, **layout)
    with running(config), closing(Site(config)) as site:
        yield site


@pytest.fixture
def old(tmp_path_factory):
    settings = "keys = keys\nkeep_deleted_s = 0"
    yield from site_of(tmp_path_factory.mktemp("old"), nodes=3, settings=settings)


@pytest.fixture
def new(tmp_path_factory):
    settings = "keys = keys\npartitions = 8\nengine = rocksdb"
    yield from site_of(tmp_path_factory.mktemp("new"), nodes=2, settings=settings)


class Load:
    """Writers of numbered values. `acknowledged` maps each key to its last written number."""

    def __init__(self, store):
        self.store, self.acknowledged, self.stop = store, {}, threading.Event()

    def write(self, name, size):
        for number in itertools.count():
            if self.stop.is_set():
                return
            key, data = f"{name}{number % 3}", b"%07d\n" % number * (size // 8)
            write(self.store, key, data) if key.startswith("/") else self.store.put(key, data)
            self.acknowledged[key] = number


@pytest.mark.long
def test_restore_needs_a_number_if_the_folder_has_backups_of_several_clusters(tmp_path):
    config = write_config(tmp_path, nodes=1, workers=0)
    backups = tmp_path / "backups"
    for keys in ["lost", "also lost"], ["probe"]:
        shutil.rmtree(config.data, ignore_errors=True)
        with running(config), closing(Site(config)) as site:
            for key in keys:
                site.store.put(key, b"1")
                done(site.dynamo("backup", backups))
    with running(config), closing(Site(config)) as site:
        result = site.dynamo("restore", backups)
        failed(result, 2, "backups of 2 clusters")
        assert re.findall(r"--at (\d)", result.stderr) == ["3", "2"]
        done(site.dynamo("restore", backups, "--at", 2))
        assert site.store.get("also lost")


@pytest.mark.guarantee("the whole cluster is lost")
def test_a_backup_under_load_restores_into_another_cluster_and_compares_equal(old, new, tmp_path):
    fill(old.store)
    (hold := tmp_path / "hold").touch()
    old.run("done", tmp_path, "ab\ncd\nab\n")
    assert old.await_end("done") == "succeeded"
    old.run("held", tmp_path, f"{hold}\n")
    quiet = {key: one for key, one in contents(old.store).items() if not key.startswith("job:")}
    load, sizes = Load(old.store), {"hot:": 8, "/hot/small": 8000, "/hot/large": 2 * MIB}
    with ThreadPoolExecutor() as pool:
        writers = [pool.submit(load.write, *one) for one in sizes.items()]
        try:
            wait_until(lambda: len(load.acknowledged) == 9, "the load")
            before = dict(load.acknowledged)
            done(old.dynamo("backup", tmp_path / "backups"))
        finally:
            load.stop.set()
    assert not any(writer.exception() for writer in writers) and load.acknowledged != before

    done(new.dynamo("restore", tmp_path / "backups"))
    found = {key: one for key, one in contents(new.store).items() if not key.startswith("job:")}
    for key, number in before.items():
        data = found.pop(key) if key.startswith("/") else found.pop(key)[0]
        assert data == data[:8] * (sizes[key[:-1]] // 8) and int(data[:8]) >= number
    assert found == quiet
    (version,) = new.store.multi_get_versions(["session"])["session"].versions
    assert 0 < version.expires_at - time.time() < 4000

    states = {job["name"]: job["state"] for job in new.master.jobs()}
    assert states == {"done": "succeeded", "held": "failed"}
    for command in ("history", "logs", "output"):
        assert new.mapreduce(command, "done") == old.mapreduce(command, "done") != ""
    hold.unlink()
    new.mapreduce("run_job", "held", "--wait")
    assert old.await_end("held") == "succeeded"
    assert new.mapreduce("output", "held") == old.mapreduce("output", "held")

    secret = keyfiles.read(old.key).secret.encode()
    assert not any(secret in path.read_bytes() for path in tmp_path.glob("backups/*/*"))
    assert (tmp_path / "backups").stat().st_mode & 0o077 == 0


@pytest.mark.long
def test_restore_overwrites_existing_keys_only_with_the_overwrite_option(old, new, tmp_path):
    old.store.multi_put({"asked:a": b"old", "asked:b": b"old"})
    new.store.multi_put({"asked:b": b"new", "asked:c": b"new"})
    done(old.dynamo("backup", tmp_path))
    restore = "restore", tmp_path, "--prefix", "asked:"

    def values():
        return [value.decode() for (value,) in contents(new.store, "asked:").values()]

    failed(new.dynamo(*restore), 2, "1 differ ('asked:b'). Choose --overwrite or --keep-existing")
    failed(new.dynamo(*restore, "--prefix", "tpyo", "--overwrite"), 2, "begins with 'tpyo'")
    done(new.dynamo(*restore, "--overwrite", "--dry-run"))
    assert values() == ["new", "new"]
    done(new.dynamo(*restore, "--keep-existing"))
    assert values() == ["old", "new", "new"]
    done(new.dynamo(*restore, "--overwrite"))
    assert values() == ["old", "old", "new"]

    write(old.store, "/clash", b"a file")
    write(new.store, "/clash/inside", b"in a folder")
    done(old.dynamo("backup", tmp_path))
    failed(new.dynamo("restore", tmp_path, "--prefix", "/clash"), 2, "is a folder")


@pytest.mark.long
def test_restore_replaces_or_keeps_a_job_and_its_output_as_a_whole(old, new, tmp_path):
    old.run("twice", tmp_path, "ab\n", "--reducers", 2)
    new.run("twice", tmp_path, "cd\nef\ngh\n", "--reducers", 3)
    assert old.await_end("twice") == new.await_end("twice") == "succeeded"
    done(old.dynamo("backup", tmp_path / "b"))
    restore = "restore", tmp_path / "b", "--prefix", "job:twice", "--prefix", "/out/twice/"

    def seen(site):
        return site.mapreduce("history", "twice"), contents(site.store, "/out/twice/")

    own = seen(new)
    done(new.dynamo(*restore, "--keep-existing"))
    assert seen(new) == own
    done(new.dynamo(*restore, "--overwrite"))
    assert seen(new) == seen(old)
    assert "0 files and 0 other keys written" in done(new.dynamo(*restore)).stdout


@pytest.mark.long
def test_reader_can_back_up_but_restoring_jobs_requires_the_server_key(
    old, new, tmp_path, monkeypatch
):
    old.store.multi_put({"job:roles:code": b"x", "roles": b"x"})
    old.mapreduce("keys", "add", "rita", "--role", "reader", "-o", tmp_path / "rita.key")
    new.mapreduce("keys", "add", "uwe", "-o", tmp_path / "uwe.key")
    monkeypatch.setenv("DYNAMO_KEY", str(tmp_path / "rita.key"))
    wait_until(lambda: not old.dynamo("backup", tmp_path / "b").exit_code, "a reader's backup")
    monkeypatch.setenv("DYNAMO_KEY", str(tmp_path / "uwe.key"))
    restore = "restore", tmp_path / "b", "--prefix", "roles"
    wait_until(lambda: not new.dynamo(*restore, "--dry-run").exit_code, "that the key is known")
    failed(new.dynamo(*restore, "--prefix", "job:roles"), 2, "only the servers' key")
    assert not new.store.get("roles").values
    done(new.dynamo(*restore))
    assert new.store.get("roles").values


@pytest.mark.long
def test_killed_backup_cannot_be_restored_until_it_is_resumed(old, new, tmp_path):
    write(old.store, "/killed", data := os.urandom(MIB) * 40)
    # This backup process kills itself after it has written its first extent.
    code = """
import os, signal
from dynamo.backup.folder import Folder
from dynamo.cli.dynamo import main
add = Folder.add_object
def add_and_die(self, name, contents):
    add(self, name, contents)
    if name.startswith("extents"):
        os.kill(os.getpid(), signal.SIGKILL)
Folder.add_object = add_and_die
main()
"""
    command = [sys.executable, "-c", code, "backup", tmp_path, "--config", old.config.path]
    assert subprocess.run(command, timeout=DEADLINE_S).returncode == -9
    restore = "restore", tmp_path, "--prefix", "/killed"
    failed(new.dynamo(*restore), 2, "is unfinished")
    done(old.dynamo("backup", tmp_path))
    files.remove(old.store, "/killed", purge=True)

    extent = max(tmp_path.glob("extents/*[0-9a-f]"), key=lambda path: path.stat().st_size)
    whole = extent.read_bytes()
    extent.write_bytes(whole[:-1])
    failed(new.dynamo(*restore), 1, "the backup is damaged")
    failed(new.dynamo("backup", tmp_path, "--verify"), 1, "1 of 1 backup damaged")
    assert not contents(new.store, "/killed")
    extent.write_bytes(whole)
    done(new.dynamo(*restore))
    assert contents(new.store, "/killed") == {"/killed": data}


@pytest.mark.long
def test_backups_in_a_bucket_are_kept_listed_and_dropped(old, new):
    pytest.importorskip("moto")
    from tests.mapreduce import s3

    url = s3.new_folder()
    for number in range(3):
        write(old.store, "/bucket", bytes([number]) * MIB)
        done(old.dynamo("backup", url, "--keep", 2))
    listed = json.loads(done(old.dynamo("backup", url, "--list", "--json")).stdout)
    assert [one["backup"] for one in listed] == [2, 3]
    done(old.dynamo("backup", url, "--drop", 3))
    failed(new.dynamo("restore", url, "--at", 3), 2, "no finished backup 3")
    done(new.dynamo("restore", url, "--prefix", "/bucket"))
    assert contents(new.store, "/bucket") == {"/bucket": b"\1" * MIB}


@pytest.mark.long
def test_commands_of_the_backups_page_print_the_documented_output(new, tmp_path):
    for _, block in blocks(PAGE.replace("/mnt/backups", str(tmp_path))):
        for (_, *arguments), printed in commands(block):
            assert_prints(done(new.dynamo(*arguments)), printed)
