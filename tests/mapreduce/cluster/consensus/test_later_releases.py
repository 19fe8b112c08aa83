"""A master that finds data from a later release explains why it exits, and changes no files."""

import gzip
import inspect
import pickle
import subprocess
import sys

import msgspec
import pytest

from dynamo.errors import NodeFailed
from mapreduce.cluster.consensus import raft, raftfile
from mapreduce.cluster.consensus.election import Election
from mapreduce.cluster.consensus.raftfile import FORMAT, MAGIC, Appended, Format, Vote, record
from mapreduce.cluster.consensus.raftlog import RaftLog
from mapreduce.cluster.launch.ports import free_ports
from tests.support.waiting import DEADLINE_S, wait_until

NEW_METHOD = pickle.dumps((4, ("argument",)))
NEW_ARGUMENT = pickle.dumps((2, (1,), {"new": 1}))


class Lease(msgspec.Struct, array_like=True, tag="lease"):
    """A Raft log record of a type that this release does not know."""


def journal(*changes):
    return {"raft.journal": b"".join([MAGIC, *map(record, (Format(FORMAT), *changes))])}


LATER_FOLDERS = {
    f"it has format {FORMAT + 1}": journal(Format(FORMAT + 1)),
    "unknown record": journal(Lease()),
    "unknown command .IndexError": journal(Appended(1, 1, raft.CALL + NEW_METHOD)),
    "unknown command .TypeError": journal(Appended(1, 1, raft.CALL + NEW_ARGUMENT)),
    "snapshot has an unknown layout": journal() | {"raft.dump": gzip.compress(pickle.dumps({}))},
}


def write(folder, files):
    folder.mkdir(parents=True, exist_ok=True)
    for name, data in files.items():
        (folder / name).write_bytes(data)


@pytest.mark.parametrize("reason", LATER_FOLDERS)
def test_folder_of_a_later_release_is_refused_and_left_unchanged(tmp_path, reason):
    write(tmp_path, LATER_FOLDERS[reason])
    with pytest.raises(NodeFailed, match=f"m1 can't read its folder .*{reason}.*install that"):
        Election("m1", {"m1": ""}, tmp_path)
    assert {path.name: path.read_bytes() for path in tmp_path.iterdir()} == LATER_FOLDERS[reason]


@pytest.mark.parametrize("name", ["raft.journal", "raft.dump"])
def test_raft_file_that_cannot_be_opened_is_not_treated_as_corrupt(tmp_path, name):
    (tmp_path / name).mkdir()
    with pytest.raises(NodeFailed, match=f"can't use its folder .*{name}.*check the folder's"):
        Election("m1", {"m1": ""}, tmp_path)
    assert [path.name for path in tmp_path.iterdir()] == [name]


@pytest.mark.parametrize("before", [{}, {"raft.journal": MAGIC + record(Vote(3, "m2"))}])
def test_raft_log_records_its_format_before_the_first_change(tmp_path, before):
    write(tmp_path, before)
    log = RaftLog(tmp_path)
    log.add(b"first change", 1, 3)
    log._destroy()
    data = (tmp_path / "raft.journal").read_bytes()
    assert raftfile.read(data.partition(b"first change")[0]).format == FORMAT


def test_changing_the_raft_commands_requires_a_new_format_number():
    """If this test fails, raise `FORMAT`.

    Existing commands must keep their positions, and old log entries must still apply.
    """
    methods = [getattr(raft.Replicated(), name) for name in raft.command_names()]
    commands = [(one.__name__, *inspect.signature(one).parameters) for one in methods]
    assert FORMAT == 5
    assert commands == [
        ("decide", "key", "value", "term"),
        ("forget", "keys", "term"),
        ("is_present", "term", "written_at"),
        ("raise_term", "leader", "at_least"),
    ]


@pytest.mark.slow
# pysyncobj leaves its snapshot file open.
@pytest.mark.filterwarnings("ignore:unclosed file .*raft.dump:ResourceWarning")
def test_master_fails_on_a_snapshot_from_a_later_release(masters, tmp_path):
    three = masters(3)
    three.start("m1", "m2")
    leader = three.leader()
    for number in range(10):
        leader.decide(f"end:{number}", "killed", leader.leader_info.term)
    leader._raft.forceLogCompaction()
    wait_until(lambda: len(leader._log) < 5, "compaction")
    for name in "m1", "m2":  # either master may become the next leader
        three.alive[name]._raft._snapshots.serialize = lambda state, index: None
    for dump in tmp_path.glob("*/raft.dump"):
        dump.write_bytes(gzip.compress(pickle.dumps({})))
    three.start("m3")
    assert "unknown layout" in wait_until(lambda: three.alive["m3"].failure, "its failure")


@pytest.mark.slow
def test_transient_election_error_is_logged_once_and_is_not_fatal(masters, caplog):
    one = masters(1)
    one.start()
    leader, errors = one.leader(), [ValueError("by chance")] * 3

    def fail():
        if errors:
            raise errors.pop()

    leader._raft.addOnTickCallback(fail)
    wait_until(lambda: not errors, "three errors")
    assert leader.decide("end:a", "killed", one.leader().leader_info.term) == "killed"
    assert caplog.text.count("by chance") == 1 and not leader.failure


@pytest.mark.long
def test_master_exits_on_an_unknown_raft_command_and_mapreduce_up_says_why(masters, tmp_path):
    three = masters(3)
    three.cluster = "later"
    *ports, node_port = free_ports(4)
    sections = [
        f"[master {name}]\naddress = 127.0.0.2:{port}\nelection = {election}\nhost = here\n"
        for (name, election), port in zip(three.addresses.items(), ports)
    ]
    node = f"[node n1]\naddress = 127.0.0.2:{node_port}\nhost = here\n"
    (tmp_path / "cluster.ini").write_text(
        "".join(["[cluster]\ntrusted_network = yes\nname = later\n", node, *sections])
    )
    mapreduce = [sys.executable, "-P", "-m", "dynamo.cli.mapreduce"]
    options = {"cwd": tmp_path, "stderr": subprocess.PIPE, "text": True}
    three.start("m1", "m2")
    for later in three.alive.values():
        later._raft._idToMethod[4] = lambda argument, _doApply: None  # noqa: N803, pysyncobj's name
    three.leader()
    with subprocess.Popen([*mapreduce, "master", "m3"], **options) as m3:
        try:

            def has_ended():
                three.alive["m1"]._raft._applyCommand(NEW_METHOD, None, raft.CALL[0])
                return m3.poll() is not None

            wait_until(has_ended, "the end of m3", poll_s=0.2)
        finally:
            m3.kill()
        assert "m3 can't read its folder" in m3.stderr.read() and m3.returncode == 1
    three.end("m1")
    three.end("m2")

    try:
        up = subprocess.run([*mapreduce, "up"], timeout=DEADLINE_S, **options)
    finally:
        subprocess.run([*mapreduce, "down"], timeout=DEADLINE_S, **options)
    assert up.returncode == 1
    assert "unknown command (IndexError" in up.stderr and "install that release" in up.stderr
