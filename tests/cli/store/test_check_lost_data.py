"""`dynamo check`, `backup` and `restore` on real nodes that have lost data or lack space."""

import json
import os
import shutil

import pytest

from dynamo import files
from dynamo.config import load
from dynamo.errors import DynamoError
from dynamo.files.catalog.damage import Problem, by_reading
from dynamo.net.client import Client
from mapreduce.cluster.launch.loopback import write_config
from mapreduce.runners.cluster import input_copies
from tests.cli.conftest import done, failed
from tests.dynamo.backup.stores import MIB, contents, write
from tests.dynamo.net.nodes import call, damage
from tests.support.running import running

pytestmark = pytest.mark.slow


def cluster(folder, nodes=1):
    return write_config(folder, nodes=nodes, masters=0, workers=0)


def client(config):
    return Client(config.node_addresses.values(), timeout_s=config.timeout_s)


def dynamo(config, *arguments):
    return call(config, *map(str, arguments))


def corrupt_large_values(node):
    for path in filter(os.path.isfile, (node.data / "values").rglob("*")):
        with path.open("r+b") as file:
            file.seek(5000)
            file.write(b"rotten!!")


def test_a_file_is_damaged_only_if_no_replica_is_intact(tmp_path):
    config = cluster(tmp_path, nodes=2)
    with running(config), client(config) as store:
        manifests = {"/lost": write(store, "/lost", os.urandom(200_000))}
        corrupt_large_values(config.nodes[0])
        manifests["/saved"] = write(store, "/saved", os.urandom(200_000))
        corrupt_large_values(config.nodes[1])
        (key,) = manifests["/lost"].chunk_keys
        assert by_reading(store, manifests) == {"/lost": {key: Problem.CORRUPT}}


def test_corrupt_files_are_reported_by_check_and_rewritten_by_restore_or_upload(tmp_path):
    config, backups = cluster(tmp_path), tmp_path / "backups"
    data = {f"/{number}": os.urandom(200_000) for number in range(7)}  # `status` lists only five
    (local := tmp_path / "input.bin").write_bytes(os.urandom(200_000))
    with running(config), client(config) as store:
        for path in data:
            write(store, path, data[path])
        done(dynamo(config, "backup", backups))
        inputs = input_copies.find(store, [str(local)], shown=False)
        (copy,) = input_copies.upload(store, inputs, shown=False)
        corrupt_large_values(config.nodes[0])
        write(store, "/intact", os.urandom(200_000))

        for options in (["--read"], []):  # after --read, the nodes know which keys are corrupt
            result = dynamo(config, "check", "--json", *options)
            assert result.exit_code == 1, result.output
            assert json.loads(result.stdout)["damaged"].keys() == {*data, copy.path}
        assert "7 files and 0 other keys" in done(dynamo(config, "restore", backups)).stdout
        assert input_copies.upload(store, inputs, shown=False) == [copy]
        assert input_copies.upload(store, inputs, shown=False) == []
        assert contents(store).items() >= (data | {copy.path: local.read_bytes()}).items()
        done(dynamo(config, "check"))


@pytest.mark.long
def test_a_small_corrupt_chunk_that_fails_listings_is_traced_to_its_file(tmp_path):
    config, backups, data = cluster(tmp_path), tmp_path / "backups", os.urandom(5000)
    with running(config), client(config) as store:
        (key,) = write(store, "/small", data).chunk_keys
        done(dynamo(config, "backup", backups))
    damage(config, "n1", key)
    with running(config), client(config) as store:
        with pytest.raises(DynamoError):
            list(files.read(store, "/small"))
        result = dynamo(config, "check", "--json")
        failed(result, 1, "dynamo give-up")
        assert json.loads(result.stdout) == {"damaged": {"/small": [key]}, "corrupt_keys": [key]}
        done(dynamo(config, "restore", backups))
        assert b"".join(files.read(store, "/small")) == data


def test_rebuilt_cluster_drops_no_backup_of_the_lost_cluster(tmp_path):
    config, backups = cluster(tmp_path), tmp_path / "backups"

    def back_up(key):
        with running(config), client(config) as store:
            store.put(key, b"1")
            saved = done(dynamo(config, "backup", backups, "--keep", 1, "--json"))
            restored = dynamo(config, "restore", backups, "--dry-run")
        needs_number = "--at 2" in restored.stderr
        assert restored.exit_code == (2 if needs_number else 0)
        return json.loads(saved.stdout)["dropped"], needs_number

    assert [back_up("first"), back_up("after a restart")] == [([], False), ([1], False)]
    shutil.rmtree(config.nodes[0].data)
    assert [back_up("probe"), back_up("probe")] == [([], True), ([3], True)]


def test_no_intact_backup_is_dropped_for_a_damaged_one(tmp_path):
    config, backups = cluster(tmp_path), tmp_path / "backups"
    with running(config), client(config) as store:
        write(store, "/first", os.urandom(2 * MIB))
        done(dynamo(config, "backup", backups))
        intact = set((backups / "extents").iterdir())
        write(store, "/second", os.urandom(2 * MIB))
        done(dynamo(config, "backup", backups))
        for path in set((backups / "extents").iterdir()) - intact:
            path.write_bytes(b"")
        failed(dynamo(config, "backup", backups, "--keep", 2), 1, "--repair")
        assert len(json.loads(dynamo(config, "backup", backups, "--list", "--json").stdout)) == 3
        result = done(dynamo(config, "backup", backups, "--repair", "--keep", 2, "--json"))
        assert sorted(json.loads(result.stdout)["dropped"]) == [1, 2]


def test_a_restore_is_refused_if_it_does_not_fit_or_is_damaged(tmp_path):
    config, backups = cluster(tmp_path), tmp_path / "backups"
    with running(config), client(config) as store:
        data = {path: os.urandom(size) for path, size in (("/a", MIB), ("/b", 2 * MIB))}
        for path in data:
            write(store, path, data[path])
        done(dynamo(config, "backup", backups))
        done(dynamo(config, "delete", "-r", "/", "--purge", "--yes"))

        # Only the command sees this huge reserve, so it finds no free space on any disk.
        tight = config.path.with_name("tight.ini")
        tight.write_text(
            config.path.read_text().replace("[cluster]", "[cluster]\nreserve_mb = 999999999")
        )
        for one, fits in ((config, True), (load(tight), False)):
            planned = json.loads(
                done(dynamo(one, "restore", backups, "--dry-run", "--json")).stdout
            )
            assert (planned["needed_bytes"] // MIB, planned["fits"]) == (3, fits)
        failed(dynamo(load(tight), "restore", backups), 1, "3.0 MiB on the disk of n1")

        min(backups.glob("extents/*"), key=os.path.getsize).write_bytes(b"")
        for command in (("restore", backups), ("backup", backups, "--verify")):
            result = dynamo(config, *command)
            assert result.exit_code == 1 and "lost: /a\n" in result.stdout
        assert contents(store) == {}
        options = "--skip-damaged", "--ignore-space", "--json"
        result = dynamo(load(tight), "restore", backups, *options)
        assert (result.exit_code, json.loads(result.stdout)["lost_files"]) == (1, ["/a"])
        assert contents(store) == {"/b": data["/b"]}
