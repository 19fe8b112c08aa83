"""Tests docs/operating/old-upgrades.md by upgrading and rolling back the real release 0.1.0."""

import re
import shutil
import signal
import subprocess
from pathlib import Path

import pytest

from dynamo.disk.conversion import convert
from mapreduce.cluster.launch import cluster_keys
from mapreduce.cluster.launch.ports import free_ports
from tests.cli.pages import blocks, commands
from tests.dynamo.disk.engines import ENGINES, engine_named
from tests.integration import releases, sample_cluster
from tests.integration.releases import THIS, V0_1, VERSIONS
from tests.support.lengths import first
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow

PAGE = (releases.ROOT / "docs/operating/old-upgrades.md").read_text()
SECTIONS = dict(re.findall(r"^## (.*?)\n(.*?)(?=^## |\Z)", PAGE, re.DOTALL | re.MULTILINE))
REPEATED = (["mapreduce", "status"], ["dynamo", "check"], ["dynamo", "backup"])
"""Commands that are retried until they succeed, as an operator would do."""
REFUSAL = "needs a newer release of dynamo-mapreduce"


class Site:
    """A cluster with access keys in `folder`, which initially runs the release `old`."""

    def __init__(self, folder: Path, old, nodes=1, masters=1, engine=""):
        self.folder, self.old, self.installed = folder, old, old
        addresses = (f"127.0.0.1:{port}" for port in free_ports(nodes + 2 * masters))
        lines = ["[cluster]", "keys = keys", f"engine = {engine}" if engine else ""]
        for number in range(1, nodes + 1):
            lines += [f"[node n{number}]", f"address = {next(addresses)}"]
        for number in range(1, masters + 1):
            lines += [f"[master m{number}]", f"address = {next(addresses)}"]
            lines += [f"election = {next(addresses)}"] * (masters > 1)
        lines += ["[worker w1]", "node = n1", "slots = 1"] * (masters > 0)
        (folder / "cluster.ini").write_text("\n".join(lines))
        (folder / "job.py").write_text(sample_cluster.JOB)
        cluster_keys.create(folder / "keys", "dynamo")

    def attempt(self, line):
        return self.installed.run(self.folder, *line.split())

    def run(self, line):
        ended = self.attempt(line)
        assert not ended.returncode, f"{line}\n{ended.stdout}{ended.stderr}"
        return ended.stdout

    def do(self, steps):
        """Run functions of `sample_cluster` with the installed release."""
        self.run(f"python {sample_cluster.__file__} {steps}")

    def fill(self):
        """Start the cluster, and give it data and a finished job."""
        self.run("mapreduce up")
        self.run("mapreduce keys add ann")
        self.do("fill")
        self.start_job("finished")
        self.do("check_finished")

    def start_job(self, name):
        options = f"--output /out/{name} --task-per-file --env HOLD={self.folder / 'hold'}"
        self.run(f"mapreduce new_job {name} job.py --input /in {options}")
        self.run(f"mapreduce run_job {name}")

    def follow(self, section, block=None):
        """Run the commands in a section of the page, or only those in one of its code blocks.

        A `pip` command installs nothing, and only selects the release for later commands.
        """
        text = SECTIONS[section].replace("/mnt/backups", "backups")
        found = [text for _, text in blocks(text)]
        for words, expected in commands("".join(found) if block is None else found[block]):
            if words[0] == "pip":
                self.installed = self.old if "0.1.0" in words[-1] else THIS
            elif words[0] not in ("dynamo", "mapreduce"):
                subprocess.run(words, cwd=self.folder, check=True)
            else:
                self._check(words, expected)

    def _check(self, words, expected):
        def is_as_shown():
            ended = self.installed.run(self.folder, *words)
            print("$", *words, f"\n{ended.stdout}{ended.stderr}")
            holds = not ended.returncode and expected.strip(".\n") in ended.stdout
            assert holds or words[:2] in REPEATED
            return holds

        wait_until(is_as_shown, " ".join(words))


@pytest.fixture
def new_site(tmp_path, tmp_path_factory):
    yield lambda commit=V0_1, **size: Site(
        tmp_path, releases.earlier(commit, tmp_path_factory), **size
    )
    if (tmp_path / "var").exists():
        THIS.run(tmp_path, "mapreduce", "down")


@pytest.mark.guarantee("an upgrade")
@pytest.mark.parametrize(
    ("commit", "nodes", "engine"),
    [
        (V0_1, 1, ""),
        pytest.param(V0_1, 3, "", marks=pytest.mark.long),
        pytest.param(V0_1, 3, "rocksdb", marks=pytest.mark.long),
        pytest.param("50c592d7", 3, "", marks=pytest.mark.long),
    ],
)
def test_upgrade_and_rollback_keep_all_data_and_jobs(new_site, commit, nodes, engine):
    site = new_site(commit, nodes=nodes, masters=3, engine=engine)
    site.fill()
    (hold := site.folder / "hold").touch()
    site.start_job("unfinished")
    wait_until((site.folder / "hold.reached").exists, "the job's last map task")

    site.follow("From 0.1.0")
    assert site.installed is THIS
    hold.unlink()
    site.do("check check_finished check_unfinished change")
    site.run("dynamo restore backups --prefix key: --prefix /files/")
    site.do("check change")

    site.follow("Back to 0.1.0", 0)
    assert site.installed is site.old
    for server in "dynamo serve n1", "mapreduce master m1":
        refused = site.attempt(server)
        assert refused.returncode == 1 and REFUSAL in refused.stderr
    site.follow("Back to 0.1.0", 1)
    site.do("check check_finished check_unfinished")


def test_client_refuses_to_submit_a_job_to_a_master_of_release_0_1(new_site):
    site = new_site()
    site.run("mapreduce up")
    site.installed = THIS
    refused = site.attempt("mapreduce new_job early job.py --input range:1 --output /out")
    assert refused.returncode and "job protocol is older" in " ".join(refused.stderr.split())
    assert "job protocol is older" in site.attempt("mapreduce status --json").stdout
    site.installed = site.old
    assert "early" not in site.run("mapreduce jobs")


KILLED_NODE = """
import os, signal, sys
from dynamo.cli.dynamo import main
from dynamo.disk.engines import disk_class

def write_and_die(*args, **options):
    if sys.argv[2] == "after":
        write(*args, **options)
    os.kill(os.getpid(), signal.SIGKILL)

disk = disk_class(sys.argv[1])
write, disk._write = disk._write, write_and_die
main(["serve", "n1"])
"""
"""A program that runs a node and kills it "before" or "after" its first disk write."""
OPENING = """
import pathlib, sys
from dynamo.disk.engines import disk_class, engine_of
for folder in map(pathlib.Path, sys.argv[1:]):
    try:
        disk = disk_class(engine_of(folder))(folder)
        print(folder, "has", len(list(disk.scan(b"", b"\\xff"))), "keys")
        disk.close()
    except Exception as error:
        print(error)
"""


@pytest.mark.long
@pytest.mark.parametrize("engine", first(ENGINES, in_ci=1))
def test_release_0_1_refuses_data_folders_written_by_the_current_release(new_site, engine):
    site = new_site(masters=0, engine=engine)
    other = next(name for name in ENGINES if name != engine)
    for name in ENGINES:
        engine_named(name)  # skips the test if the engine is not installed
    var = site.folder / "var"

    def opened(*names):
        return site.old.run(var, "python", "-c", OPENING, *names).stdout.splitlines()

    def kill_a_start(moment, name):
        ended = THIS.run(site.folder, "python", "-c", KILLED_NODE, engine, moment)
        assert ended.returncode == -signal.SIGKILL, ended.stderr
        (var / "n1").rename(var / name)

    kill_a_start("before", "empty")
    kill_a_start("after", "new")
    site.run("mapreduce up")
    site.run("mapreduce down")
    for name in "old", "converted", "spare":
        shutil.copytree(var / "n1", var / name)
    kill_a_start("before", "unchanged")
    (var / "spare").rename(var / "n1")
    kill_a_start("after", "upgraded")
    assert convert(var / "converted", other, lambda size_bytes: None)

    empty, old, unchanged, *refused = opened(
        "empty", "old", "unchanged", "new", "upgraded", "converted"
    )
    assert empty == "empty has 0 keys"
    assert old.startswith("old has") and old.split()[1:] == unchanged.split()[1:]
    assert len(refused) == 3 and all(f"has format 5, which {REFUSAL}" in line for line in refused)


@pytest.mark.long
def test_rollback_from_a_backup_restores_data_and_jobs(new_site):
    site = new_site(nodes=3, masters=3)
    site.fill()
    site.follow("From 0.1.0")
    site.do("change")
    shutil.copytree(site.folder / "backups", site.folder / "mixed")
    site.run("dynamo backup mixed")
    site.follow("Back to 0.1.0", 0)
    refused = site.attempt("mapreduce up")
    assert refused.returncode == 1 and "has format 5, which " + REFUSAL in refused.stderr
    site.follow("Back to 0.1.0", 2)
    (site.folder / "ann.key").unlink()
    site.run("mapreduce keys add ann")
    site.do("check check_finished")
    for command in "dynamo restore mixed", "dynamo backup mixed --keep 1":
        refused = site.attempt(command)
        assert refused.returncode and "has version 2 of the format" in refused.stderr
    site.run("dynamo restore mixed --at 1 --dry-run")
    site.installed = THIS
    site.run("dynamo backup mixed --verify")


@pytest.mark.long
@pytest.mark.parametrize("commit", VERSIONS)
def test_backup_of_an_earlier_release_can_be_restored_and_extended(new_site, commit):
    site = new_site(commit)
    site.fill()
    site.run("dynamo backup backups")
    site.run("mapreduce down")
    shutil.rmtree(site.folder / "var")
    (site.folder / "ann.key").unlink()

    site.installed = THIS
    site.run("mapreduce up")
    site.run("dynamo restore backups")
    site.run("mapreduce keys add ann")
    site.do("check check_finished")
    site.run("dynamo backup backups")
    assert site.run("dynamo backup backups --verify").count("is whole") == 2
