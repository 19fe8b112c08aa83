"""`mapreduce restart` upgrades a cluster from a real earlier release to this release."""

import json
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

import pytest

from dynamo import __version__
from dynamo.cli.cluster.restart import hosts
from dynamo.config import load
from dynamo.net.client import Client
from mapreduce.cluster.launch import cluster_keys
from mapreduce.cluster.launch.cluster_processes import ClusterProcesses
from mapreduce.cluster.launch.loopback import write_config
from mapreduce.cluster.launch.ports import free_ports
from tests.cli.cluster.restart import builds, old_requests
from tests.cli.cluster.restart.restarting import mapreduce, pids, refused
from tests.cli.cluster.restart.upgrading import await_version, run, versions
from tests.cli.cluster.sshd import ssh_server
from tests.cli.conftest import done, failed
from tests.integration import releases, sample_cluster
from tests.integration.releases import THIS
from tests.support.lengths import first
from tests.support.waiting import DEADLINE_S, wait_until

pytestmark = [pytest.mark.systems, pytest.mark.spawns]

HOSTS = ("127.0.0.2", "127.0.0.3", "127.0.0.4")
OLD_JOBS = Path(__file__).with_name("old_jobs.py")


@pytest.fixture(
    params=first([releases.V0_9, releases.V0_8], in_ci=1),
    ids=releases.VERSIONS.get,
)
def old(request, tmp_path, tmp_path_factory, monkeypatch):
    monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "true")
    yield releases.earlier(request.param, tmp_path_factory)
    for path in (*tmp_path.glob("cluster.ini"), *tmp_path.glob("127.*/cluster.ini")):
        ClusterProcesses(load(path)).down(say=lambda line: None)


def steps_in(report):
    return [" ".join(step["servers"]) for step in json.loads(report)["steps"]]


def start_held_job(release, folder):
    """Start a job that keeps running while the file `hold` exists."""
    (folder / "job.py").write_text(sample_cluster.JOB)
    (folder / "hold").touch()
    options = f"--input /in --output /out/unfinished --task-per-file --env HOLD={folder / 'hold'}"
    run(release, folder, f"mapreduce new_job unfinished job.py {options}")
    run(release, folder, "mapreduce run_job unfinished")
    wait_until((folder / "hold.reached").exists, "the job's last map task")


def fill(release, folder):
    run(release, folder, "mapreduce keys add ann")
    run(release, folder, f"python {sample_cluster.__file__} fill")


@contextmanager
def load_from(old, folder):
    """Send requests with the old release before, during and after the `with` block.

    Asserts that no request fails and no write is lost.
    """
    keys = json.loads(run(old, folder, "mapreduce keys s3 ann --json"))
    secrets = "{AWS_ACCESS_KEY_ID} {AWS_SECRET_ACCESS_KEY}".format(**keys)
    line = f"python {old_requests.__file__} {secrets}"
    with ThreadPoolExecutor() as threads:
        program = threads.submit(run, old, folder, line, 3 * DEADLINE_S)  # spans the upgrade
        try:
            wait_until(lambda: (folder / "busy").exists() or program.done(), "the first requests")
            assert not program.done(), program.result()
            yield
        finally:
            (folder / "enough").touch()
    version, puts, increments, objects = json.loads(program.result())
    print(puts, "puts,", increments, "increments,", objects, "objects")
    assert version == old.version
    nodes = load(folder / "cluster.ini").node_addresses.values()
    with Client(nodes, key=folder / "ann.key", timeout_s=DEADLINE_S) as store:
        assert int(store.get_current("counter").value) == increments
        assert len(list(store.list("key-"))) == puts


@pytest.fixture
def three_hosts(old, tmp_path):
    """Start three hosts with the old release, and then install this release on them.

    Each host runs a node, a master and a worker.
    """
    ports = iter(free_ports(10))
    python = builds.install(tmp_path / "old-python", old.sources)
    with ssh_server(tmp_path / "sshd") as sshd:
        text = "[cluster]\npartitions = 16\ntimeout_s = 120\nkeys = keys\n"
        text += f"[s3 g1]\naddress = {HOSTS[0]}:{next(ports)}\n"
        for number, host in enumerate(HOSTS, 1):
            text += (
                f"[node n{number}]\naddress = {host}:{next(ports)}\n"
                f"[master m{number}]\naddress = {host}:{next(ports)}\n"
                f"election = {host}:{next(ports)}\n"
                f"[worker w{number}]\nnode = n{number}\nslots = 1\n"
            ) + sshd.section(host, tmp_path / host, python=str(python))
        (path := tmp_path / "cluster.ini").write_text(text)
        cluster_keys.create(tmp_path / "keys", load(path).name)
        run(old, tmp_path, "mapreduce up --ssh")
        fill(old, tmp_path)
        builds.install(tmp_path / "new-python", THIS.sources)
        path.write_text(text.replace("old-python", "new-python"))
        run(THIS, tmp_path, "mapreduce up --ssh --copy")
        await_version(tmp_path, old.version)
        yield load(path)


@pytest.mark.guarantee("a rolling upgrade")
def test_rolling_upgrade_fails_no_old_client_request_and_can_be_rolled_back(
    three_hosts, old, tmp_path
):
    with load_from(old, tmp_path):
        result = done(mapreduce(three_hosts, "restart", "--ssh", "--json"))
    assert "masters and workers must be restarted together" in result.stderr.partition("step 1")[0]
    assert steps_in(result.stdout) == [
        "node-n1 s3-g1",
        "node-n2",
        "node-n3",
        "master-m1 worker-w1 master-m2 worker-w2 master-m3 worker-w3",
    ]
    await_version(tmp_path, __version__)
    assert "the job protocol is" in old.run(tmp_path, "mapreduce", "jobs").stderr
    start_held_job(THIS, tmp_path)
    (tmp_path / "hold").unlink()
    run(THIS, tmp_path, f"python {sample_cluster.__file__} check check_unfinished fill")

    run(THIS, tmp_path, "mapreduce down --ssh")
    three_hosts.path.write_text(three_hosts.path.read_text().replace("new-python", "old-python"))
    run(old, tmp_path, "mapreduce up --ssh --copy")
    await_version(tmp_path, old.version)
    run(old, tmp_path, f"python {sample_cluster.__file__} check check_unfinished")
    options = "--input /in --output /out/finished --env HOLD=nothing"
    run(old, tmp_path, f"mapreduce new_job finished job.py {options}")
    run(old, tmp_path, "mapreduce run_job finished")
    run(old, tmp_path, f"python {sample_cluster.__file__} check_finished")


@pytest.mark.long
def test_interrupted_upgrade_finishes_when_it_is_repeated(three_hosts, old, tmp_path, monkeypatch):
    alone = run(THIS, tmp_path / HOSTS[0], f"mapreduce restart --host {HOSTS[0]} --json")
    assert steps_in(alone) == ["node-n1 s3-g1"]
    assert json.loads(alone)["left_out"] == ["master-m1", "worker-w1"]

    restart, reached = hosts.Host.restart, []

    def disturbed(host, servers):
        if servers[0].name == "n3":
            start_held_job(old, tmp_path)
        if servers[0].kind == "master" and servers[0].host not in reached:
            raise KeyboardInterrupt
        return restart(host, servers)

    monkeypatch.setattr(hosts.Host, "restart", disturbed)
    result = mapreduce(three_hosts, "restart", "--ssh")
    failed(result, 1, "unless you let them end: unfinished")
    assert f"done: node n3 on {HOSTS[2]}\n  not begun: master m1" in result.stderr

    command = "restart", "--ssh", "--allow-pause", "--drain", "0", "--json"
    for host in HOSTS[:2]:  # first the old masters have the majority, then the new ones
        reached.append(host)
        failed(mapreduce(three_hosts, *command), 1, "unfinished: master m1")
        wait_until(lambda: versions(tmp_path)["m1"] == __version__, "the new master")
        wait_until(lambda: versions(tmp_path)["m3"] == old.version, "the old master")
    reached.append(HOSTS[2])
    assert len(steps_in(done(mapreduce(three_hosts, *command)).stdout)) == 1
    await_version(tmp_path, __version__)
    (tmp_path / "hold").unlink()
    run(THIS, tmp_path, f"python {sample_cluster.__file__} check check_unfinished")


@pytest.mark.parametrize(
    "jobs", ["mean aggregate", pytest.param("", id="all", marks=pytest.mark.long)]
)
def test_paused_jobs_start_again_after_an_upgrade_with_the_same_results(old, tmp_path, jobs):
    config = write_config(tmp_path, nodes=1, workers=1, slots=1, settings="timeout_s = 120")
    run(old, tmp_path, "mapreduce up")
    run(old, tmp_path, f"python {OLD_JOBS} start {jobs}")
    with Client(config.node_addresses.values(), timeout_s=DEADLINE_S) as store:
        assert list(store.list("piece:{mean-")) and list(store.list("piece:{aggregate-"))
    refused(config, "unless you let them end: aggregate, ")
    before = pids(config)
    checked = done(mapreduce(config, "restart", "--check")).stdout
    assert "(a pause: running jobs restart" in checked
    assert "unless you let them end: aggregate, " in checked
    assert pids(config) == before

    report = done(mapreduce(config, "restart", "--allow-pause", "--json")).stdout
    assert steps_in(report) == ["node-n1", "master-m1 worker-w1"]
    await_version(tmp_path, __version__)
    run(THIS, tmp_path, f"python {OLD_JOBS} finish {jobs}")
    with Client(config.node_addresses.values(), timeout_s=DEADLINE_S) as store:
        wait_until(lambda: not list(store.list("piece:{")), "the deletion of all pieces")
