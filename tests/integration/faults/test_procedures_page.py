"""Tests the recovery procedures in docs/operating/procedures.md.

Each test is named after a section of the page. It causes that fault and runs the section's
commands.
"""

import doctest
import math
import os
import re
import shutil
import signal
import subprocess
import sys
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest

from dynamo import keyfiles
from dynamo.config import load
from dynamo.errors import QuorumFailed
from dynamo.net.client import Client
from dynamo.update import update
from mapreduce.cluster import records
from mapreduce.cluster.launch import cluster_keys
from mapreduce.cluster.launch.cluster_processes import ClusterProcesses
from mapreduce.cluster.launch.ports import free_ports
from tests.cli.pages import blocks, commands
from tests.dynamo.backup.stores import MIB, contents, write
from tests.support.paths import ROOT
from tests.support.slow_disk import SlowDiskProcesses, delay_fsync
from tests.support.volumes import Volume
from tests.support.waiting import DEADLINE_S, wait_until

pytestmark = pytest.mark.slow

PAGE = (ROOT / "docs/operating/procedures.md").read_text()
SECTIONS = dict(re.findall(r"^## (.*?)\n(.*?)(?=^## |\Z)", PAGE, re.DOTALL | re.MULTILINE))
REPEATED = ("dynamo status", "mapreduce status", "dynamo transfers", "dynamo put")
"""Commands that are retried until their output matches the page."""
JOB = """
import os, time
from mapreduce import Mapper, Reducer
class MyMapper(Mapper):
    def map(self, key, value):
        with open(value + ".began", "a") as file:
            file.write("x")
        while not os.path.exists(value):
            time.sleep(0.01)
        yield "lines", 1
class MyReducer(Reducer):
    def reduce(self, key, values):
        yield key, sum(values)
"""


class Site:
    """A cluster in `folder`, with methods that run an operator's commands there."""

    def __init__(self, folder):
        self.folder, self.sections = folder, {"cluster": "keys = keys"}
        self._ports = iter(free_ports(20))

    def add(self, title, host):
        kind, name = title.split()
        ip = f"127.0.0.{2 + 'abcd'.index(host)}"
        self.sections[title] = {
            "node": f"address = {ip}:{{}}\nhost = {host}",
            "master": f"address = {ip}:{{}}\nelection = {ip}:{{}}\nhost = {host}",
            "worker": f"node = n{name[1:]}\nslots = 1",
        }[kind]
        while "{}" in self.sections[title]:
            self.sections[title] = self.sections[title].replace("{}", str(next(self._ports)), 1)

    def save(self):
        text = "".join(f"[{title}]\n{keys}\n" for title, keys in self.sections.items())
        (self.folder / "cluster.ini").write_text(text)

    @property
    def config(self):
        return load(self.folder / "cluster.ini")

    def start(self, hosts, kinds=("node", "master", "worker"), processes=ClusterProcesses):
        for number, host in enumerate(hosts, 1):
            for kind in kinds:
                self.add(f"{kind} {kind[0]}{number}", host)
        self.save()
        cluster_keys.create(self.config.keys, self.config.name)
        processes(self.config).up(lambda line: None)

    def kill(self, hosts):
        """Kill the servers on these hosts and delete their data folders."""
        for server, process in ClusterProcesses(self.config).running().items():
            if server.host in hosts:
                process.signal(signal.SIGKILL)
                wait_until(lambda process=process: not process.alive, f"the end of {server}")
                shutil.rmtree(self.folder / "var" / server.name, ignore_errors=True)

    def store(self):
        key = self.config.keys / keyfiles.SERVER_KEY
        return Client(self.config.node_addresses.values(), key=key, timeout_s=DEADLINE_S)

    def shell(self, *words):
        env = {**os.environ, "PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}"}
        return subprocess.run(
            words, cwd=self.folder, env=env, capture_output=True, text=True, timeout=DEADLINE_S
        )

    def run(self, line):
        ended = self.shell(*line.split())
        assert not ended.returncode, ended.stderr
        return ended.stdout

    def follow(self, section, block=None):
        """Run the commands in a section of the page, or only those in one of its code blocks."""
        text = SECTIONS[section].replace("/mnt/backups", str(self.folder.parent / "backups"))
        found = [text for _, text in blocks(text)]
        for words, expected in commands("".join(found) if block is None else found[block]):
            if " ".join(words).startswith(REPEATED):
                wait_until(lambda w=words, e=expected: not self._mismatch(w, e), " ".join(words))
            else:
                assert not (mismatch := self._mismatch(words, expected)), mismatch

    def _mismatch(self, words, expected):
        ended, flags = self.shell(*words), doctest.ELLIPSIS | doctest.NORMALIZE_WHITESPACE
        is_as_shown = doctest.OutputChecker().check_output(expected or "...", ended.stdout, flags)
        # `dynamo status` exits with an error whenever it reports a problem.
        has_failed = ended.returncode and words != ["dynamo", "status"]
        if has_failed or not is_as_shown:
            print(mismatch := f"$ {' '.join(words)}\n{ended.stdout}{ended.stderr}")
            return mismatch
        return ""

    def fill(self):
        """Store sample keys and a file, and return the stored data."""
        with self.store() as store:
            store.multi_put({f"key:{number}": b"%d" % number for number in range(300)})
            write(store, "/kept", os.urandom(2 * MIB))
        return self.data()

    def data(self):
        with self.store() as store:
            return contents(store, "key:") | contents(store, "/kept")

    @contextmanager
    def during_a_job(self):
        """Keep three tasks running during the `with` block, then check the job's output."""
        go = self.folder / "go"
        (self.folder / "job.py").write_text(JOB)
        with self.store() as store:
            for number in range(3):
                write(store, f"/in/{number}", f"{go}\n".encode())
        self.run("mapreduce new_job count job.py --input /in --output /out --task-per-file")
        self.run("mapreduce run_job count")
        began = self.folder / "go.began"
        wait_until(lambda: began.exists() and len(began.read_text()) >= 3, "three tasks")
        yield
        go.touch()
        with self.store() as store:
            wait_until(lambda: records.read(store, "count").state.ended, "its end")
        assert self.run("mapreduce output count").split() == ["lines", "3"]


@pytest.fixture
def site(tmp_path):
    (tmp_path / "site").mkdir()
    site = Site(tmp_path / "site")
    yield site
    site.shell("mapreduce", "down")


def test_every_section_of_the_procedures_page_has_a_test():
    for title in SECTIONS:
        assert f"test_{title.lower().replace(' ', '_')}" in globals()


@pytest.mark.long
def test_a_disk_is_full(site):
    with ExitStack() as stack:
        try:
            volume = Volume(site.folder / "var" / "n1")
        except PermissionError as error:
            pytest.skip(f"no file system can be mounted here: {error}")
        stack.callback(volume.unmount)
        stack.callback(site.shell, "mapreduce", "down")
        site.start("a", ["node"])
        before = site.fill()
        with site.store() as store:
            write(store, "/scratch/large", os.urandom(50 * MIB))
        volume.fill(but_bytes=60 * MIB)
        wait_until(lambda: site.shell("dynamo", "put", "probe", "0").returncode, "a refused put")
        site.follow("A disk is full")
        assert site.data() == before


def start_without_disks(site, *names):
    """Restart the named nodes on empty folders, and return the folder with their old data."""
    site.run("mapreduce down")
    (away := site.folder / "away").mkdir()
    for name in names:
        (site.folder / "var" / name).rename(away / name)
    ClusterProcesses(site.config).up(lambda line: None)
    return away


def unknown_partitions(site):
    with site.store() as store:
        return [len(told["anti_entropy"]["unknown"]) for told in store.status().values()]


class OneSlowDisk(SlowDiskProcesses):
    """Starts a cluster in which only n1 detects slow commits.

    On a busy machine, the other nodes might also hand requests back as too slow. n1 could then be
    the last node asked, and would keep the requests.
    """

    def command(self, server):
        return (SlowDiskProcesses if server.name == "n1" else ClusterProcesses).command(
            self, server
        )


@pytest.mark.long
def test_a_disk_is_slow(site):
    site.start("abc", ["node"], OneSlowDisk)
    before, folder = site.fill(), site.folder / "var/n1"
    delay_fsync(folder, math.inf)
    with site.store() as store:
        keys = [f"hits:{number}" for number in range(12)]
        assert "n1" in {store.locate(key)[0] for key in keys}
        for key in keys * 2:
            update(store, key, lambda seen: (seen.value or b"") + b"x")
        assert {reading.values for reading in store.multi_get(keys).values()} == {(b"xx",)}
    site.follow("A disk is slow", 0)
    assert "its disk is slow" in site.shell("mapreduce", "status").stdout
    delay_fsync(folder, 0.0)  # otherwise stopping the node would take a long time
    site.follow("A disk is slow", 1)
    shutil.rmtree(folder)
    site.follow("A disk is slow", 2)
    assert site.data() == before


@pytest.mark.long
def test_a_disk_was_not_mounted(site):
    site.start("abc", ["node"])
    before = site.fill()
    away = start_without_disks(site, "n2", "n3")
    site.follow("A disk was not mounted", 0)
    with site.store() as store, pytest.raises(QuorumFailed):
        store.get("key:1", timeout_s=2.0)
    site.follow("A disk was not mounted", 1)
    for disk in away.iterdir():
        shutil.rmtree(site.folder / "var" / disk.name)
        disk.rename(site.folder / "var" / disk.name)
    site.follow("A disk was not mounted", 2)
    assert site.data() == before


@pytest.mark.long
def test_several_disks_are_lost(site):
    site.start("abc", ["node"])
    before = site.fill()
    with site.store() as store:
        store.multi_get(list(store.list("")), r=3)  # read repair gives n1 every write
    start_without_disks(site, "n2", "n3")
    everything = [0, site.config.partitions, site.config.partitions]
    wait_until(lambda: unknown_partitions(site) == everything, "unknown partitions")
    site.follow("Several disks are lost")
    assert site.data() == before


@pytest.mark.long
def test_a_host_is_lost(site):
    site.start("abc")
    before = site.fill()
    with site.during_a_job():
        site.kill("c")
    site.follow("A host is lost")
    wait_until(lambda: "bootstrapping" not in site.shell("dynamo", "status").stdout, "the copy")
    wait_until(lambda: "lost its log" not in site.run("mapreduce status"), "the master's log")
    site.kill("a")  # now the new machine is needed for every quorum
    assert site.data() == before
    wait_until(lambda: "succeeded" in site.shell("mapreduce", "jobs").stdout, "a new leader")


@pytest.mark.guarantee("a recovery procedure")
def test_a_host_is_lost_for_good(site):
    site.start("abc", ["node"])
    before = site.fill()
    site.kill("c")
    del site.sections["node n3"]
    site.add("node n4", "d")
    site.save()
    site.follow("A host is lost for good")
    site.kill("a")
    assert site.data() == before


@pytest.mark.long
def test_masters_are_replaced(site):
    site.start("abc")
    with site.during_a_job():
        site.follow("Masters are replaced", 0)
        for number, host in enumerate("abc", 1):
            del site.sections[f"master m{number}"]
            site.add(f"master m{number + 3}", host)
        site.save()
        site.follow("Masters are replaced", 1)


@pytest.mark.long
def test_everything_is_lost(site):
    site.start("abc")
    before = site.fill()
    with site.during_a_job():
        pass
    site.run(f"dynamo backup {site.folder.parent / 'backups'}")
    site.kill("abc")
    shutil.rmtree(site.folder)
    site.folder.mkdir()
    site.follow("Everything is lost")
    assert site.data() == before
    assert site.run("mapreduce output count").split() == ["lines", "3"]
