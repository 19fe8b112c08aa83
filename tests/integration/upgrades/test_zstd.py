"""The real 0.9.0 works with a cluster until the switch to zstd, and is refused from then on."""

import shutil
import signal
from contextlib import closing

import pytest
import zerorpc

from dynamo import Client, files
from dynamo.config import load
from dynamo.files.manifest import is_zstd
from mapreduce.cluster.launch.cluster_processes import ClusterProcesses
from mapreduce.cluster.launch.loopback import write_config
from tests.cli.cluster.restart.upgrading import run
from tests.integration import releases
from tests.integration.releases import THIS
from tests.support.waiting import DEADLINE_S, wait_until

pytestmark = [pytest.mark.systems, pytest.mark.spawns]

SETTING = "compression = zstd"
TEXT = "".join(f"line {number} of a long text\n" for number in range(60_000))


class Site:
    """A cluster without masters, whose nodes can be restarted with this release."""

    def __init__(self, folder, nodes, settings=""):
        self.folder = folder
        self.config = write_config(folder, nodes=nodes, masters=0, workers=0, settings=settings)
        self.text = self.config.path.read_text().replace(SETTING, "")
        (folder / "text").write_text(TEXT)

    def kill(self, name):
        servers = ClusterProcesses(self.config)
        [process] = [p for server, p in servers.running().items() if server.name == name]
        process.signal(signal.SIGKILL)
        wait_until(lambda: name not in (server.name for server in servers.running()), "the exit")

    def start(self, settings):
        """Start the stopped nodes. Afterwards cluster.ini is again one that 0.9.0 can read."""
        self.config.path.write_text(self.text.replace("[cluster]", f"[cluster]\n{settings}"))
        ClusterProcesses(load(self.config.path)).up(say=lambda line: None)
        self.config.path.write_text(self.text)

    def client(self):
        return Client(self.config.node_addresses.values(), timeout_s=DEADLINE_S)

    def stages(self):
        with self.client() as store:
            statuses = store.status(DEADLINE_S).values()
        return [status["ring"].get("zstd") for status in statuses if isinstance(status, dict)]

    def is_zstd(self, path):
        with self.client() as store:
            key, chunk = next(files.stat(store, path).extents[0].keyed_chunks)
            return is_zstd(store.get(key).value, chunk.size_bytes)

    def refusal(self, release, line):
        ended = release.run(self.folder, *line.split())
        assert ended.returncode
        return " ".join(f"{ended.stdout}{ended.stderr}".split())


@pytest.fixture
def old(tmp_path, tmp_path_factory):
    yield releases.earlier(releases.V0_9, tmp_path_factory)
    if (path := tmp_path / "cluster.ini").exists():
        ClusterProcesses(load(path)).down(say=lambda line: None)


def test_old_node_prevents_the_switch_and_old_programs_are_refused_after_it(old, tmp_path):
    site = Site(tmp_path, nodes=3)
    run(old, tmp_path, "mapreduce up")
    for name in "n1", "n2":
        site.kill(name)
        site.start(SETTING)
    run(THIS, tmp_path, "dynamo put text /before")
    assert run(old, tmp_path, "dynamo get /before") == TEXT
    assert site.stages().count("configured") == 2

    site.kill("n3")
    site.start(SETTING)
    wait_until(lambda: site.stages() == ["written"] * 3, "the switch")
    log = tmp_path / "var/log/node-n2.log"
    wait_until(lambda: "zstd is written" in log.read_text(), "the switch in the log")
    site.kill("n3")
    run(THIS, tmp_path, "dynamo put text /after")
    shutil.rmtree(site.config.node("n3").data)
    site.start("")
    assert site.stages() == ["written"] * 3
    assert (site.is_zstd("/before"), site.is_zstd("/after")) == (False, True)
    assert run(THIS, tmp_path, "dynamo get /after") == TEXT
    assert "has switched to compression = zstd" in site.refusal(old, "dynamo get /after")
    address = site.config.node("n3").address
    with closing(zerorpc.Client(f"tcp://{address}", timeout=DEADLINE_S)) as plain:
        assert plain.get("/after")["values"]


def test_old_release_refuses_the_folder_and_the_backup_but_reads_a_restored_copy(old, tmp_path):
    site = Site(tmp_path, nodes=1, settings=SETTING)
    site.start(SETTING)
    run(THIS, tmp_path, "dynamo put text /text")
    assert site.is_zstd("/text")
    run(THIS, tmp_path, "dynamo backup backups")
    site.kill("n1")
    assert "has format 6, which needs a newer release" in site.refusal(old, "mapreduce up")

    shutil.rmtree(site.config.node("n1").data)
    run(old, tmp_path, "mapreduce up")
    assert "has version 3 of the format" in site.refusal(old, "dynamo restore backups")
    run(THIS, tmp_path, "dynamo restore backups")
    assert run(old, tmp_path, "dynamo get /text") == TEXT
