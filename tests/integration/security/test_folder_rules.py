"""Tests folder permissions, quotas and file authorship on a multi-user cluster."""

import contextlib
import io
import json
import os
import subprocess
import sys
import time
from collections.abc import Callable
from itertools import count
from typing import NamedTuple

import msgspec
import pytest
import zerorpc
from click.testing import CliRunner

from dynamo import files, keyfiles, users
from dynamo.cli import dynamo as dynamo_cli
from dynamo.cli import mapreduce as mapreduce_cli
from dynamo.cli.views import node_view
from dynamo.errors import BatchFailed, DynamoError, NotPermitted, OverQuota, Unreachable
from dynamo.file_system.core import DynamoFileSystem
from dynamo.files import smallfiles
from dynamo.files.catalog import census, folders, keys, trash
from dynamo.files.catalog.collector import GarbageCollector
from dynamo.files.manifest import of_small_file
from dynamo.keyfiles import Role
from dynamo.net.transport.probe import on_connection
from dynamo.net.transport.sockets import SocketContext
from dynamo.store import Store
from mapreduce import Cluster, Job, Mapper
from mapreduce.cluster.launch.cluster_keys import SETTING
from mapreduce.cluster.launch.loopback import write_config
from mapreduce.errors import JobError
from tests.integration.keyed_cluster import KeyedCluster
from tests.support.running import running
from tests.support.waiting import DEADLINE_S, wait_until

pytestmark = pytest.mark.slow

ROLES = {
    "owner": Role.USER,
    "writer": Role.USER,
    "other": Role.USER,
    "reader": Role.READER,
    "admin": Role.ADMIN,
}
MAY_WRITE = ("owner", "writer", "admin")
CONTENT = os.urandom(5000)
"""File content that is too large to be inlined in a manifest, so it is stored as a chunk."""
_numbers = count()


class Refused(Exception):
    """A command exited with status 2, which indicates a user error."""


class User:
    """A user's access to the cluster through commands, the store client, fsspec and jobs."""

    def __init__(self, cluster: KeyedCluster, key: str, stack: contextlib.ExitStack) -> None:
        self._cluster, self._key = cluster, key
        self.jobs = stack.enter_context(Cluster(cluster.config.path, key=key))
        self.store = self.jobs.store
        self.fs = DynamoFileSystem(config=str(cluster.config.path), key=key)
        stack.callback(self.fs.store.close)

    def command(self, *words, main=dynamo_cli.main, input=None):
        env = {"DYNAMO_KEY": self._key, "DYNAMO_CONFIG": str(self._cluster.config.path)}
        result = CliRunner().invoke(main, list(map(str, words)), env=env, input=input)
        if result.exit_code:
            raise (Refused if result.exit_code == 2 else DynamoError)(result.output)
        return result.output

    def json(self, *words):
        return json.loads(self.command(*words, "--json"))

    def rpc(self, *call):
        with SocketContext(keyfiles.read(self._key)) as context:
            return on_connection(self._cluster.nodes[0], DEADLINE_S, context, lambda on: on(*call))

    def put(self, path, content=CONTENT):
        return files.write(self.store, path, io.BytesIO(content))

    def read(self, path):
        return b"".join(files.read(self.store, path))

    def run_job(self, output, mapper=Mapper, **options):
        name = f"job{next(_numbers)}"
        job = Job(name, mapper=mapper, reducers=0, max_attempts=1, **options)
        status = self.jobs.submit(job, "range:1", name=name, output=output).wait()
        assert not status.error, status.error
        return name


@pytest.fixture(scope="module")
def team(tmp_path_factory):
    folder = tmp_path_factory.mktemp("folders")
    config = write_config(folder, nodes=1, masters=1, workers=1, slots=1, settings=SETTING)
    with running(config) as servers, contextlib.ExitStack() as stack:
        cluster = KeyedCluster(config, servers, folder)
        patch = stack.enter_context(pytest.MonkeyPatch.context())
        patch.setenv("DYNAMO_CONFIG", str(config.path))  # dynamo:// URLs find the cluster here
        team = {"server": User(cluster, cluster.server_key, stack)}
        for name, role in list(ROLES.items())[:-1]:
            team["server"].command(
                "keys", "add", name, "--role", role, "-o", folder / name, main=mapreduce_cli.main
            )
        team["admin"] = User(cluster, cluster.add("admin", Role.ADMIN), stack)
        team |= {name: User(cluster, str(folder / name), stack) for name in ROLES.keys() - team}
        team["admin"].command("folder", "/lab", "--owner", "owner", "--allow", "writer")
        yield team


@pytest.mark.long
def test_a_quota_warns_then_refuses_writes_until_files_are_deleted(team):
    admin, user = team["admin"], team["other"]
    user.put("/small/a", bytes(900))
    admin.command("folder", "/small", "--quota", "1000")
    warning = "/small has 900 B, 90% of its quota of 1000 B"
    assert any(line.startswith(f"{warning}; ") for line in user.json("status")["warnings"])
    assert warning in user.command("status", main=mapreduce_cli.main)
    user.put("/small/b", bytes(100))
    wait_until(lambda: folders.refusals(user.store, ["/small/c"]), "the next count")
    numbers = "/small has reached its quota of 1000 B: it had 1000 B"
    for write in (lambda: user.put("/small/c"), lambda: admin.put("/small/c")):
        wait_until(lambda write=write: fails(write, OverQuota, numbers), "the refusal")
    wait_until(lambda: fails(lambda: user.store.put("/small/c", b""), OverQuota, numbers), "nodes")
    user.store.delete("/small/c")  # a put may have succeeded before the quota took effect
    with pytest.raises(JobError, match=numbers):
        user.run_job("/small/out")
    user.command("delete", "-r", "/small")
    census.take(admin.store, ["/small"])
    wait_until(lambda: not fails(lambda: user.put("/small/c", b""), OverQuota), "the new count")


def test_nodes_exempt_only_the_empty_marker_of_a_bucket_from_its_quota(team):
    store = team["other"].store
    team["admin"].command("folder", "/full", "--quota", "0")
    empty, filled = (msgspec.msgpack.encode(of_small_file(data)) for data in (b"", b"text"))
    for path, value in [(".s3-folder", filled), (".s3-folder", b"text"), ("a/.s3-folder", empty)]:
        with pytest.raises(OverQuota):
            store.put(f"/full/{path}", value)
    store.put("/full/.s3-folder", empty)
    with pytest.raises(NotPermitted):
        store.put("/lab/.s3-folder", empty)


def fails(write, kind, words=""):
    try:
        write()
    except kind as error:
        return words in str(error)
    return False


class Scene(NamedTuple):
    """The paths on which a write test operates.

    `folder` is in /lab, and contains the existing `file`, the deleted file `gone` and the unused
    path `new`. `shared` is a file in an unrestricted folder, and `local` is a local folder with two
    files.
    """

    folder: str
    file: str
    gone: str
    new: str
    shared: str
    local: os.PathLike[str]


def record_of(who, scene):
    return next(trash.records_under(who.store, scene.gone))[0]


def stream(who, path, mode):
    with who.fs.open(path, mode) as file:
        file.write(CONTENT)


WRITES: dict[str, Callable[[User, Scene], object]] = {
    "put": lambda who, at: who.command("put", at.local / "a", at.new),
    "put over": lambda who, at: who.command("put", at.local / "a", at.file),
    "put -": lambda who, at: who.command("put", "-", at.file, input=CONTENT),
    "put -r": lambda who, at: who.command("put", "-r", at.local, at.new),
    "delete": lambda who, at: who.command("delete", at.file),
    "delete -r": lambda who, at: who.command("delete", "-r", at.folder),
    "purge": lambda who, at: who.command("delete", "--purge", at.file),
    "purge deleted": lambda who, at: who.command("delete", "--purge", at.gone),
    "undelete": lambda who, at: who.command("undelete", at.gone),
    "cp in": lambda who, at: who.command("cp", at.shared, at.file),
    "mv in": lambda who, at: who.command("mv", at.shared, at.new),
    "mv out": lambda who, at: who.command("mv", at.file, at.shared),
    "Store.put": lambda who, at: who.store.put(at.file, b"plain"),
    "Store.put_async": lambda who, at: who.store.put_async(at.new, b"").result(),
    "Store.multi_put": lambda who, at: who.store.multi_put({at.file: b"", at.new: b""}),
    "Store.delete": lambda who, at: who.store.delete(at.file),
    "Store.multi_delete": lambda who, at: who.store.multi_delete([at.file, at.new]),
    "put of a record": lambda who, at: who.store.put(record_of(who, at), b""),
    "delete of a record": lambda who, at: who.store.delete(record_of(who, at)),
    "zerorpc put": lambda who, at: who.rpc("put", at.file, "plain"),
    "zerorpc delete": lambda who, at: who.rpc("delete", at.file),
    "files.write": lambda who, at: who.put(at.new),
    "files.remove": lambda who, at: files.remove(who.store, at.file, purge=True),
    "write_many": lambda who, at: smallfiles.write_many(who.store, {at.new: CONTENT, at.file: b""}),
    "fs.open": lambda who, at: stream(who, at.new, "wb"),
    "fs.open to append": lambda who, at: stream(who, at.file, "ab"),
    "fs.pipe": lambda who, at: who.fs.pipe(at.file, b"text"),
    "fs.put": lambda who, at: who.fs.put(str(at.local), at.new, recursive=True),
    "fs.copy": lambda who, at: who.fs.copy(at.shared, at.new),
    "fs.mv": lambda who, at: who.fs.mv(at.file, at.new),
    "fs.rm": lambda who, at: who.fs.rm(at.folder, recursive=True, purge=True),
    "job": lambda who, at: who.run_job(at.new),
    "job to a URL": lambda who, at: who.run_job(f"dynamo://{at.new}"),
}


@pytest.fixture(scope="module")
def local(tmp_path_factory):
    folder = tmp_path_factory.mktemp("local")
    for name in "ab":
        (folder / name).write_bytes(CONTENT[::-1])
    return folder


def new_scene(team, local):
    folder = f"/lab/{next(_numbers):04d}"
    names = (f"{folder}/{name}" for name in ("file", "gone", "new"))
    scene = Scene(folder, *names, f"/shared{folder}", local)
    store = team["owner"].store
    smallfiles.write_many(store, dict.fromkeys((scene.file, scene.gone, scene.shared), CONTENT))
    files.remove(store, scene.gone)
    return scene


def state(store, scene):
    paths = store.multi_get([*store.list(scene.folder), scene.shared])
    return {path: one.values for path, one in paths.items()}, dict(
        trash.records_under(store, scene.folder)
    )


@pytest.mark.max_cases(slow=8)
@pytest.mark.parametrize("write", WRITES)
def test_only_owner_writers_and_admins_change_a_folder(team, local, write):
    store, scene = team["owner"].store, new_scene(team, local)
    before = state(store, scene)
    for name in ROLES.keys() - MAY_WRITE:
        kinds = (Refused, NotPermitted, BatchFailed, JobError, zerorpc.RemoteError)
        with pytest.raises(kinds, match=rf"{name} (\(reader\) )?may not"):
            WRITES[write](team[name], scene)
        assert state(store, scene) == before
    assert team["reader"].read(scene.file) == CONTENT
    for name in MAY_WRITE:
        scene = new_scene(team, local)
        before = state(store, scene)
        WRITES[write](team[name], scene)
        assert state(store, scene) != before


def uploaded(team, path):
    team["owner"].put(path)


def moved_in(team, path):
    team["other"].put("/shared/gift")
    team["owner"].fs.mv("/shared/gift", path)


def written_by_a_job(team, path):
    class Long(Mapper):
        def map(self, key, value):
            yield key, "long" * 200

    team["owner"].run_job(path, Long)
    return max(team["owner"].store.list(f"{path}/"))


def older_than_its_rule(team, path):
    team["other"].put("/old/file")
    team["admin"].command("folder", "/old", "--owner", "owner")
    return "/old/file"


@pytest.mark.max_cases(slow=1)
@pytest.mark.parametrize("origin", [uploaded, moved_in, written_by_a_job, older_than_its_rule])
def test_other_user_cannot_change_a_protected_file_through_its_chunks(team, origin):
    path = f"/lab/{origin.__name__}"
    path = origin(team, path) or path
    store, content = team["other"].store, team["owner"].read(path)
    manifest = files.stat(store, path)
    (chunk,) = manifest.chunk_keys
    mark = keys.SHARED + keys.upload_of(chunk)
    for write in (
        lambda: store.put(chunk, b"mine"),
        lambda: store.delete(chunk),
        lambda: store.delete(mark),
        lambda: store.put(mark, b"", ttl_s=0.001),
    ):
        with pytest.raises(NotPermitted, match="other may not change the chunks"):
            write()
    store.put("/shared/twin", msgspec.msgpack.encode(manifest))
    files.remove(store, "/shared/twin", purge=True)
    record = msgspec.msgpack.encode(trash.Deleted("/shared/twin", 0.0, manifest, is_settled=True))
    store.put(keys.deleted("/shared/twin", record), record)
    assert (
        GarbageCollector(team["server"].store, 3600, time.time() - 1).collect().deleted_files == 1
    )
    assert team["owner"].read(path) == content


def test_a_purge_in_a_shared_folder_still_frees_its_chunks_at_once(team):
    other = team["other"]
    (chunk,) = other.put("/shared/mine").chunk_keys
    files.remove(other.store, "/shared/mine", purge=True)
    assert not other.store.get(chunk).values


def test_task_that_writes_files_has_the_folder_permissions_of_the_job_owner(team):
    class Saving(Mapper):
        def map(self, key, value):
            import fsspec

            fsspec.filesystem("dynamo").pipe("/lab/from-a-task", b"text")
            yield key, value

    with pytest.raises(AssertionError, match="other may not write in /lab"):
        team["other"].run_job("/shared/refused", Saving)
    team["writer"].run_job("/shared/permitted", Saving)
    assert files.stat(team["owner"].store, "/lab/from-a-task").writer == "writer"


def test_program_that_a_task_starts_has_the_folder_permissions_of_the_job_owner(team):
    class Starting(Mapper):
        def map(self, key, value):
            script = "import fsspec; fsspec.filesystem('dynamo').pipe('/lab/by-program', b'text')"
            result = subprocess.run([sys.executable, "-c", script], capture_output=True, text=True)
            assert result.returncode == 0, result.stderr
            yield key, value

    with pytest.raises(AssertionError, match="other may not write in /lab"):
        team["other"].run_job("/shared/refused-program", Starting)
    team["writer"].run_job("/shared/permitted-program", Starting)
    assert files.stat(team["owner"].store, "/lab/by-program").writer == "writer"


def test_task_submits_a_job_only_if_the_owner_may_write_its_output(team, monkeypatch):
    monkeypatch.setenv(users.ACTING_FOR, "other")
    with pytest.raises(NotPermitted, match="other may not write in /lab"):
        team["server"].run_job("/lab/nested")
    monkeypatch.setenv(users.ACTING_FOR, "writer")
    team["server"].run_job("/lab/nested")


@pytest.mark.parametrize("write", ["files.write", "files.remove", "write_many", "fs.mv"])
def test_task_that_cannot_read_the_rules_changes_no_file(team, local, monkeypatch, write):
    scene = new_scene(team, local)
    before = state(team["owner"].store, scene)
    get = Store.get

    def get_without_rules(store, key, **options):
        if key == folders.RULES:
            raise Unreachable("no node answered")
        return get(store, key, **options)

    monkeypatch.setattr(Store, "get", get_without_rules)
    monkeypatch.setenv(users.ACTING_FOR, "other")
    folders._known.clear()
    with pytest.raises(Unreachable, match="folder rules can't be read: no node answered"):
        WRITES[write](team["server"], scene)
    assert state(team["owner"].store, scene) == before
    monkeypatch.setattr(Store, "get", get)
    with pytest.raises((NotPermitted, BatchFailed), match="other may not write in /lab"):
        WRITES[write](team["server"], scene)


def test_user_who_lost_write_access_cannot_delete_job_output(team):
    team["admin"].command("folder", "/project", "--owner", "owner", "--allow", "other")
    name = team["other"].run_job("/project/out")
    team["admin"].command("folder", "/project", "--deny", "other")
    with pytest.raises(Refused, match="other may not write in /project, only owner"):
        team["other"].command("rm", name, "--output", main=mapreduce_cli.main)
    assert team["owner"].fs.exists("/project/out/_SUCCESS")
    team["other"].command("rm", name, main=mapreduce_cli.main)


def test_file_listings_show_the_user_who_wrote_each_file(team):
    owner, writer = team["owner"], team["writer"]
    owner.put("/who/large")
    smallfiles.write_many(writer.store, {"/who/small": b"text", "/who/gone": CONTENT})
    writer.command("cp", "/who/large", "/who/copy")
    owner.command("mv", "/who/small", "/who/moved")
    owner.command("delete", "/who/gone")
    owner.store.put("/who/old", msgspec.msgpack.encode([0, 1.0, []]))
    found = {entry["key"]: entry["writer"] for entry in owner.json("ls", "/who/")}
    writers = {"large": "owner", "copy": "writer", "moved": "writer", "old": None}
    assert found == {f"/who/{name}": one for name, one in writers.items()}
    assert [one["writer"] for one in owner.json("undelete", "--list", "/who")] == ["writer"]
    assert owner.json("du", "--by-user", "/who")["entries"] == [
        {"writer": "writer", "size_bytes": 5004, "files": 2},
        {"writer": "owner", "size_bytes": 5000, "files": 1},
        {"writer": None, "size_bytes": 0, "files": 1},
    ]
    writer.run_job("/who/out")
    assert {entry["writer"] for entry in owner.json("ls", "/who/out/")} == {"writer"}


@pytest.mark.max_cases(slow=5)
@pytest.mark.parametrize(
    ("name", "words", "message"),
    [
        ("owner", "/lab --allow other", "needs the role admin"),
        ("admin", "/lab/deep --owner owner", "name a top-level folder"),
        ("admin", "/ --owner owner", "name a top-level folder"),
        ("admin", "/_jobs --owner owner", "all jobs use"),
        ("admin", "/lab --allow wirter", "wirter has no key that may write"),
        ("admin", "/lab --deny other", "other is not one of its writers"),
        ("admin", "/lab --deny owner", "owner is its owner"),
        ("admin", "/lab --owner= --deny writer", "all users could write"),
        ("admin", "/lab --quota much", "is not a size"),
        ("admin", "--clear", "name the folder"),
    ],
)
def test_invalid_folder_command_is_refused_and_leaves_the_rules_unchanged(
    team, name, words, message
):
    with pytest.raises(Refused, match=message):
        team[name].command("folder", *words.split())
    (entry,) = team["reader"].json("folder", "/lab/")
    assert (entry["owner"], entry["writers"], entry["quota_bytes"]) == ("owner", ["writer"], None)


@pytest.mark.parametrize("key", [folders.RULES, folders.SIZES])
def test_only_admins_can_write_the_keys_that_store_folder_rules_and_sizes(team, key):
    with pytest.raises(NotPermitted, match="needs the role admin"):
        team["owner"].store.delete(key)


def test_restore_recovers_folder_rules_and_writers_and_obeys_permissions(team, tmp_path):
    admin, server = team["admin"], team["server"]
    admin.command("folder", "/saved", "--owner", "owner", "--quota", "1GB")
    team["owner"].put("/saved/file")
    server.command("backup", tmp_path)
    team["owner"].command("delete", "/saved/file")
    with pytest.raises(Refused, match="other may not write in /saved"):
        team["other"].command("restore", tmp_path, "--prefix", "/saved")
    admin.command("folder", "/saved", "--clear")
    restore = ("restore", tmp_path, "--overwrite", "--prefix", "/saved", "--prefix", folders.RULES)
    with pytest.raises(Refused, match="only an administrator can restore the rules"):
        team["owner"].command(*restore)
    admin.command(*restore)
    assert folders.read(admin.store).rules["/saved"].quota_bytes == 10**9
    assert files.stat(admin.store, "/saved/file").writer == "owner"


def test_a_purge_says_when_the_space_is_not_free_yet(team, monkeypatch):
    owner = team["owner"]
    for path in "/lab/purged", "/lab/purged-too", "/open/purged":
        owner.put(path)
    assert owner.command("delete", "--purge", "/open/purged") == ""
    said = owner.command("delete", "--purge", "/lab/purged")
    assert "4.9 KiB are not free yet" in said
    assert "waits for" not in said
    owner.command("delete", "/lab/purged-too")
    monkeypatch.setattr(node_view, "statuses", lambda store, config: {"n1": {}, "n3": "no answer"})
    assert "waits for n3" in owner.command("delete", "--purge", "/lab/purged-too")


def test_moving_a_folder_warns_that_its_access_rule_is_not_moved(team, caplog):
    admin = team["admin"]
    admin.command("folder", "/old", "--owner", "owner", "--allow", "writer", "--quota", "1MB")
    admin.put("/old/inner/file")
    assert "rule" not in admin.command("mv", "/old/inner", "/old/renamed")
    remedy = admin.command("mv", "/old", "/new").split("`")[1].split()
    admin.command(*remedy[1:])
    rules = folders.read(admin.store).rules
    assert rules["/new"].people == ["owner", "writer"]
    assert rules["/new"].quota_bytes == rules["/old"].quota_bytes
    assert "rule" not in admin.command("mv", "/new", "/old")
    admin.fs.mv("/old", "/newer", recursive=True)
    assert "the rule of /old does not move with the folder" in caplog.text
    for folder in "/old", "/new":
        admin.command("folder", folder, "--clear")
