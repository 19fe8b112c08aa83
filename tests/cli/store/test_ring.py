"""The output of `dynamo ring` and `dynamo explain` for hand-made rings and replicas."""

import re
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any
from xml.etree import ElementTree

import pytest
from click.testing import CliRunner

from dynamo.cli.dynamo import main
from dynamo.cli.store.ring import balance_line, copies_of, describe, owner_lines
from dynamo.cli.views import explanation, show
from dynamo.cli.views.ring_picture import colour, draw
from dynamo.errors import CorruptData, DynamoError, Unreachable
from dynamo.protocol.messages import GetRingReply
from dynamo.values.ring import claim
from dynamo.values.versions import EMPTY, NOTHING_SEEN, Siblings, update
from mapreduce.cluster.launch.loopback import write_config
from tests.support.waiting import FOREVER_S

SVG = "{http://www.w3.org/2000/svg}"


def ring_of(owners: Sequence[str], n: int = 3, r: int = 2) -> GetRingReply:
    found = {name: f"127.0.0.1:{7400 + place}" for place, name in enumerate(sorted(set(owners)))}
    return GetRingReply(1, tuple(owners), 5, found, n, r, 2, 10.0)


def members(count: int) -> list[str]:
    return [f"n{number}" for number in range(1, count + 1)]


# The table that `dynamo ring` prints -------------------------------------------------------------


def test_ring_table_counts_each_members_owned_and_replicated_partitions() -> None:
    table = describe(ring_of(["n1", "n2", "n1", "n3"], n=2))
    counted = {m["name"]: (m["owned"], m["share_percent"], m["held"]) for m in table["members"]}
    assert counted == {"n1": (2, 50.0, 4), "n2": (1, 25.0, 2), "n3": (1, 25.0, 2)}
    assert balance_line(table) == "balanced: each member owns 1 to 2 partitions, 1.33 would be even"


def test_unbalanced_ring_is_reported_as_out_of_balance() -> None:
    table = describe(ring_of(["n1", "n1", "n1", "n2"]))
    assert balance_line(table).startswith("out of balance: each member owns 1 to 3 partitions")


def test_ring_table_lists_a_member_without_partitions() -> None:
    done = ring_of(["n1", "n2", "n1", "n2"])
    done.addresses["n3"] = "127.0.0.1:7403"
    table = describe(done)
    assert [m["owned"] for m in table["members"]] == [2, 2, 0]
    assert table["balance"]["least"] == 0


def test_members_are_listed_in_natural_sort_order() -> None:
    table = describe(ring_of(claim(members(12), 64, 3)))
    assert [m["name"] for m in table["members"]] == members(12)


@pytest.mark.parametrize("count", [3, 12, 100])
def test_owner_lines_list_the_owner_of_every_partition_in_order(count: int) -> None:
    owners = claim(members(count), 128, 3)
    written = {}
    for line in owner_lines(owners):
        assert len(line) <= 80
        start, *names = line.split()
        written.update({int(start) + step: name for step, name in enumerate(names)})
    assert [written[partition] for partition in range(128)] == list(owners)


# The SVG picture of the ring ---------------------------------------------------------------------


@pytest.mark.parametrize(("count", "partitions"), [(1, 1), (1, 2), (3, 64), (60, 1024)])
def test_ring_picture_has_a_segment_for_each_partition(count: int, partitions: int) -> None:
    owners = claim(members(count), partitions, 3)
    root = ElementTree.fromstring(draw(describe(ring_of(owners, n=min(3, count)))))
    pieces = [path for path in root.iter(f"{SVG}path") if path.find(f"{SVG}title") is not None]
    fills = [colour(int(owner[1:]) - 1) for owner in owners]
    assert [piece.get("fill") for piece in pieces] == fills
    titles = [piece.findtext(f"{SVG}title") or "" for piece in pieces]
    assert [title.split()[2].rstrip(",") for title in titles] == list(owners)


def test_the_legend_names_every_member() -> None:
    table = describe(ring_of(claim(members(30), 64, 3)))
    root = ElementTree.fromstring(draw(table))
    texts = {"".join(text.itertext()).split(" owned")[0] for text in root.iter(f"{SVG}text")}
    assert {f"{m['address']}{m['name']}{m['owned']}" for m in table["members"]} <= texts


def test_ring_picture_escapes_markup_in_member_names() -> None:
    root = ElementTree.fromstring(draw(describe(ring_of(["<a&b>", '"c"'], n=2))))
    assert any("<a&b>" in "".join(text.itertext()) for text in root.iter(f"{SVG}text"))


def test_forty_members_have_distinct_colours() -> None:
    assert len({colour(place) for place in range(40)}) == 40


# The output of `dynamo explain` ------------------------------------------------------------------

FIRST = update(EMPTY, NOTHING_SEEN, "n1-a-1", b"first", written_at=1.0)
SECOND = update(FIRST, FIRST.context, "n2-b-1", b"second one", written_at=2.0)
DELETED = update(FIRST, FIRST.context, "n1-a-1", None, written_at=2.0)


def explain(
    *answers: Siblings | DynamoError,
    r: int = 2,
    hints: Mapping[str, Mapping[str, Siblings] | DynamoError] | None = None,
) -> dict[str, Any]:
    ring = ring_of(claim(members(3), 8, 3), r=r)
    return explanation.explain("my key", ring, dict(zip(members(3), answers)), hints or {})


def lines(explained: dict[str, Any]) -> list[str]:
    return [*explanation.reason_lines(explained), *explanation.verdict_lines(explained)]


def test_explain_prints_one_line_if_all_replicas_agree() -> None:
    assert lines(explain(SECOND, SECOND, SECOND)) == ["all 3 replicas agree: one value of 10 B"]
    assert lines(explain(EMPTY, EMPTY, EMPTY)) == [
        "all 3 replicas agree: the key was never written"
    ]
    assert lines(explain(DELETED, DELETED, DELETED)) == ["all 3 replicas agree: the key is deleted"]


def test_explain_groups_replicas_that_are_behind_for_the_same_reason() -> None:
    assert lines(explain(SECOND, FIRST, FIRST)) == [
        "n2, n3 (behind): lacks n2-b-1:1; still has n1-a-1:1, which was replaced",
        "merged value: one value of 10 B",
        "will be repaired by anti-entropy, or immediately by `dynamo get 'my key'`",
    ]


def test_explain_reports_that_a_replica_missed_a_delete() -> None:
    assert "n3 (behind): lacks the delete n1-a-1:2; still has n1-a-1:1, which was replaced" in (
        lines(explain(DELETED, DELETED, FIRST))
    )


def test_explain_does_not_suggest_read_repair_if_the_read_quorum_is_one() -> None:
    assert not any("dynamo get" in line for line in lines(explain(SECOND, FIRST, FIRST, r=1)))


def test_explain_lists_the_hints_that_fallback_nodes_hold() -> None:
    silent = Unreachable("nothing listens at 127.0.0.1:1")
    explained = explain(
        SECOND, SECOND, silent, hints={"n4": {"n3": SECOND}, "n5": {"n3": DELETED}, "n6": silent}
    )
    assert list(explanation.hint_lines(explained)) == [
        "n4 holds a hint for n3 with n2-b-1:1",
        "n5 holds a hint for n3 with the delete n1-a-1:2",
    ]
    assert [(hint["node"], hint["for"]) for hint in explained["hints"]] == [
        ("n4", "n3"),
        ("n5", "n3"),
    ]


def test_a_cluster_without_a_fallback_says_why_it_has_no_hint() -> None:
    answers = SECOND, SECOND, Unreachable("nothing listens")
    [line] = explanation.hint_lines(explain(*answers))
    assert line.startswith("no hint: every node is a replica")
    assert not list(explanation.hint_lines(explain(SECOND, SECOND, SECOND)))
    larger = ring_of(claim(members(4), 8, 3))
    explained = explanation.explain("my key", larger, dict(zip(members(3), answers)), {})
    assert not list(explanation.hint_lines(explained))


@pytest.mark.parametrize(
    ("now", "left", "outcome"), [(70, "30.00 s", "of 5 B"), (101, "expired at", "has expired")]
)
def test_explain_shows_the_remaining_time_to_live(
    monkeypatch, now: int, left: str, outcome: str
) -> None:
    monkeypatch.setattr("time.time", lambda: now)
    copy = FIRST._replace(versions=(FIRST.versions[0]._replace(expires_at=100.0),))
    _, expiry, verdict = explanation.lines(explain(copy, copy, copy))
    assert expiry.startswith(f"time to live of n1-a-1:1: {left}")
    assert verdict.endswith(outcome)


def test_explain_reports_unreachable_and_corrupt_replicas() -> None:
    silent, damaged = Unreachable("nothing listens at 127.0.0.1:1"), CorruptData("checksum")
    explained = explain(SECOND, silent, damaged)
    assert not explained["agree"]
    assert lines(explained) == [
        "n2 (no answer): nothing listens at 127.0.0.1:1",
        "n3 (damaged): its copy is corrupt (checksum mismatch) and is neither read nor written",
        "merged value: one value of 10 B",
        "`dynamo status` shows which nodes answer; `mapreduce up` starts those that are down",
        "the corrupt copy is repaired from the other replicas once enough of them answer",
    ]
    assert any("no intact copy is left" in line for line in lines(explain(damaged)))
    assert "no replica returned its copy" in lines(explain(silent, damaged, silent))


def test_explain_reports_replicas_with_different_values_for_the_same_version() -> None:
    (version,) = SECOND.versions
    other = SECOND._replace(versions=(version._replace(value=b"another"),))
    explained = explain(SECOND, other, SECOND)
    assert not explained["agree"]
    assert any("has a different value than another replica" in line for line in lines(explained))


def test_explain_prints_equal_contexts_once() -> None:
    assert list(explanation.context_lines(explain(SECOND, FIRST, FIRST))) == [
        "context of n1: n1-a-1:1, n2-b-1:1",
        "context of n2, n3: n1-a-1:1",
    ]


def test_explain_table_has_a_row_for_each_version(capsys: pytest.CaptureFixture[str]) -> None:
    both = update(FIRST, {}, "n2-b-1", b"beside", written_at=2.0)
    show.echo(explanation.view(explain(both, DELETED, EMPTY)))
    output = capsys.readouterr().out
    assert output.startswith("'my key' is in partition ")
    assert re.search(r"n1 +\w+ +value +5 B .*n1-a-1:1\s*\n +value +6 B .*n2-b-1:1", output)
    assert re.search(r"n2 +\w+ +tombstone +- .*n1-a-1:2", output)
    assert re.search(r"n3 +empty +nothing ", output)


# Invalid arguments and unreachable nodes ---------------------------------------------------------


@pytest.mark.parametrize("arguments", [["ring"], ["ring", "--json"], ["explain", "colour"]])
def test_ring_and_explain_fail_immediately_if_the_cluster_is_down(
    tmp_path: Path, arguments: list[str]
) -> None:
    config = write_config(tmp_path, settings=f"timeout_s = {FOREVER_S}")
    result = CliRunner().invoke(main, [*arguments, "--config", str(config.path)])
    assert (result.exit_code, result.stdout) == (1, "")
    assert re.fullmatch(
        r"Error: no store node listens at .*; start them with `mapreduce up`\n", result.stderr
    )


@pytest.mark.parametrize(
    ("arguments", "complaint"),
    [
        (["explain", "k" * 1025], "key of 1,025 bytes is over the limit"),
        (["explain", ""], "a key must be a string"),
        (["explain"], "Missing argument 'KEY'"),
        (["ring", "--svg", "."], "is a directory"),
    ],
)
def test_invalid_arguments_are_refused_before_any_node_is_contacted(
    tmp_path: Path, arguments: list[str], complaint: str
) -> None:
    config = write_config(tmp_path)
    result = CliRunner().invoke(main, [*arguments, "--config", str(config.path)])
    assert result.exit_code == 2
    assert complaint in result.stderr


def test_explain_reports_an_owner_that_is_being_removed() -> None:
    ring = ring_of(["n1", "n2"], n=1, r=1)
    (owner,) = ring.ring.preference_list("colour", 1)
    del ring.addresses[owner]
    report = explanation.explain("colour", ring, copies_of("colour", ring), {})
    assert f"{owner} (no answer): it was removed from the cluster" in explanation.lines(report)
