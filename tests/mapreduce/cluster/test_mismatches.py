"""A master reports unknown job fields, and messages from other releases or clusters."""

from contextlib import closing

import msgspec
import pytest
import zerorpc
import zmq

from dynamo import release
from dynamo.errors import RequestError
from dynamo.net.identity import Incompatible
from dynamo.net.transport.connection import Connection
from dynamo.net.transport.sockets import SocketContext
from mapreduce.cluster import messages
from mapreduce.cluster.consensus.election import Election
from mapreduce.cluster.master.calls import plain_spec
from tests.support.paths import ROOT
from tests.support.waiting import DEADLINE_S, wait_until

pytestmark = pytest.mark.slow

JOB = {"name": "typos", "inputs": ["/books"], "output": "/out/typos"}


@pytest.mark.parametrize(
    ("fields", "unknown"),
    [
        ({"reducers": 2, "input_format": "csv", "params": {"any": "name"}}, []),
        ({"colour": "red", "size": 3}, ["colour", "size"]),
        ({"steps": [{}, {"combine": "sum"}]}, ["steps[1].combine"]),
        ({"inputs": ["/a", {"path": "/b", "fromat": "csv"}]}, ["inputs[1].fromat"]),
        ({"code": {"lines": {"keys": 2}}}, ["code.lines.keys"]),
    ],
)
def test_unknown_fields_are_found_at_any_depth(fields, unknown):
    _, warnings = plain_spec.read(JOB | fields, "")
    assert [warning.split("'")[1] for warning in warnings] == unknown


def test_unknown_field_warning_reaches_the_zerorpc_caller_and_the_log(cluster):
    code = (ROOT / "examples/wordcount.py").read_bytes()
    warning = "the unknown field 'totalorder' is ignored; did you mean 'total_order'?"
    with closing(zerorpc.Client(f"tcp://{cluster.address}", timeout=DEADLINE_S)) as master:
        assert master.new_job(JOB | {"totalorder": True}, code)["warnings"] == [warning]
        assert not master.replace_job(JOB, code).get("warnings")
        master.remove_job("typos", False)
    assert warning in cluster.log("m1")


@pytest.mark.parametrize("version", [b"", b"\x63"])
def test_worker_report_from_another_release_is_refused(version):
    report = messages.Report(worker="w1", node="n1", slots=1, session="first", number=1)
    with pytest.raises(RequestError, match="run the same release"):
        messages.decode_report(version + messages.encode(report)[1:])


def test_worker_report_with_another_protocol_version_is_refused_unread(cluster, monkeypatch):
    monkeypatch.setitem(release.PROTOCOLS, "worker", 99)
    context = SocketContext(None)
    with (
        closing(Connection(cluster.address, DEADLINE_S, context)) as master,
        pytest.raises(Incompatible, match="the worker protocol is 99 for the caller"),
    ):
        master("report", b"", protocols=release.SERVER_TO_MASTER)
    context.destroy(linger=0)


def test_a_master_of_another_cluster_takes_no_part_in_the_election(masters, tmp_path, caplog):
    three = masters(3)
    for name in "m1", "m2":
        three.alive[name] = Election(name, three.addresses, tmp_path / name, cluster="shop")
    with closing(Election("m3", three.addresses, tmp_path / "m3", cluster="rehearsal")) as stranger:
        three.leader()
        wait_until(lambda: caplog.text.count("'shop', not to 'rehearsal'") == 2, "both warnings")
        assert stranger.leader_info == (0, "")


def test_master_with_another_protocol_version_is_ignored(masters, caplog):
    three = masters(3)
    three.start("m1", "m2")
    numbers = {"job": release.PROTOCOLS["job"], "worker": 99}
    hello = msgspec.msgpack.encode([three.addresses["m3"], 1, None, "", "9.0.0", numbers])
    with zmq.Context() as context, context.socket(zmq.PUSH) as socket:
        socket.linger = 0
        socket.connect(f"tcp://{three.addresses['m1']}")
        socket.send(hello)
        wait_until(lambda: "that master runs dynamo-mapreduce 9.0.0" in caplog.text, "a warning")
    assert "the worker protocol is 99 for that master" in caplog.text
    three.leader()
