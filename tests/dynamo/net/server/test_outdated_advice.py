"""The remedy for an outdated disk fits the state of the other owners."""

import pytest

from dynamo.disk import outdated
from dynamo.net.server import outdated_advice
from mapreduce.cluster.launch.loopback import write_config

LISTS = [("n1", "n2", "n3"), ("n1", "n2", "n4"), ("n2", "n3", "n4")]


def status(starting="", epoch=1, filling=(), lacking=()):
    return {
        "starting": starting,
        "ring": {"epoch": epoch},
        "disk": {"partition_bytes": [1 << 30] * 3},
        "anti_entropy": {"filling": dict.fromkeys(map(str, filling)), "lacking": lacking},
    }


ANSWERS = {
    "intact": status(),
    "torn": status(filling=[0, 1, 2]),
    "rebuilding": status(filling=[0, 1, 2], lacking=[0, 1, 2]),
    "empty": status("has an empty folder", epoch=0),
    "starting": status("is starting"),
    "silent": "no answer",
    "refused": "no answer",
}


def message(tmp_path, others):
    """Return the message about n1, given the states of n2, n3 and n4."""
    config = write_config(tmp_path, nodes=4, masters=0, workers=0, settings="reserve_mb = 512")
    states = dict(zip(config.node_addresses, ["refused", *others.split()]))
    for node in config.nodes:
        node.data.mkdir(parents=True)
        if states[node.name] == "refused":
            outdated.note_refusal(node.name, node.data)
    answers = {name: ANSWERS[state] for name, state in states.items()}
    has_ring = any(isinstance(answer, dict) for answer in answers.values())
    return outdated_advice.message(config, "n1", answers, LISTS if has_ring else ())


@pytest.mark.parametrize(
    ("others", "expected"),
    [
        ("intact intact intact", ["`mv"]),
        ("torn torn torn", ["`mv"]),
        ("refused intact intact", ["`mv", "give-up"]),
        ("intact silent intact", ["first try to start", "`mv", "give-up"]),
        ("refused intact silent", ["first try to start"]),
        ("starting starting starting", ["first try to start"]),
        ("refused refused silent", ["first try to start"]),
        ("refused intact refused", ["`touch"]),
        ("refused refused refused", ["`touch"]),
        ("rebuilding refused empty", ["`touch"]),
    ],
)
def test_remedy_depends_on_the_other_owners(tmp_path, others, expected):
    advice = message(tmp_path, others)
    assert [
        step for step in ("first try to start", "`mv", "give-up", "`touch") if step in advice
    ] == expected


def test_advice_to_empty_a_node_states_the_space_and_when_the_old_files_may_go(tmp_path):
    advice = message(tmp_path, "intact silent intact")
    assert "first try to start n3." in advice
    assert "needs at least 2.5 GiB beside the old files" in advice
    assert "Delete them when the node is no longer bootstrapping" in advice
