"""Ladder diagrams of small runs."""

from itertools import count

import pytest

from dynamo.protocol.messages import Envelope, Get, GetReply
from dynamo.simulation import ladder
from dynamo.simulation.__main__ import main
from dynamo.simulation.client import VirtualClient
from dynamo.simulation.history import Operation
from dynamo.simulation.network import Note, Passage
from dynamo.simulation.plan import Plan
from dynamo.simulation.world import World
from dynamo.values import versions

PUT_AND_GET = """\
      sent   arrived  c1       n1       n2       n3
               0.000  |        #        |        |        n1 starts
               0.000  |        |        #        |        n2 starts
               0.000  |        |        |        #        n3 starts
  1000.000  1000.956  o------------------------->|        Put colour=green blind
  1000.956  1005.290  |        |<----------------o        StoreCopies colour green
  1000.956  1010.243  |        |        |<-------o        StoreCopies colour green
  1008.096  1010.831  |        o---------------->|        StoreCopiesReply
  1010.831  1013.310  |<-------------------------o        PutReply on n3,n1
  1013.310  1016.042  o------------------------->|        Get colour
  1014.915  1017.228  |        |        o------->|        StoreCopiesReply
  1016.042  1017.937  |        |<----------------o        FetchCopies colour
  1016.042  1019.845  |        |        |<-------o        FetchCopies colour
  1019.845  1021.278  |        |        o------->|        FetchCopiesReply green
  1021.278  1022.252  |<-------------------------o        GetReply green by n3,n2
  1017.937  1024.535  |        o---------------->|        FetchCopiesReply green"""


def small_world() -> World:
    world = World(Plan(seed=1, slow=0.3, slow_s=0.01))
    world.clock.run(for_s=1.0)  # wait until the nodes have connected
    client = VirtualClient("c1", world, count(1), pause_s=0.0)
    client.follow(iter([Operation("put", "colour", b"green"), Operation("get", "colour")]))
    world.clock.run(for_s=1.0)
    return world


def test_ladder_diagram_shows_the_messages_of_a_put_and_a_get() -> None:
    drawn = ladder.draw(small_world().trace, ["c1", "n1", "n2", "n3"])
    assert "\n".join(drawn) == PUT_AND_GET


def test_ladder_diagram_with_five_participants_fits_100_columns() -> None:
    lines = ladder.draw(small_world().trace, ["c1", "n1", "n2", "n3", "reader"])
    assert max(map(len, lines)) <= 100


def test_ladder_diagram_shows_lost_messages_and_crashed_machines() -> None:
    get, done = Get(1, ("colour",)), GetReply(1, (versions.EMPTY,), ("n1",))
    trace: list[Passage | Note] = [
        Note(0.0, "n1", "starts"),
        Passage(0.001, 0.001, Envelope("c1", "n1", get), "lost"),
        Note(0.002, "n1", "crashes"),
        Passage(0.002, 0.003, Envelope("c1", "n1", get), "node down"),
        Note(0.004, "n1", "starts"),
        Passage(0.005, 0.006, Envelope("n1", "c1", done), ""),
    ]
    assert list(ladder.draw(trace, ["c1", "n1"]))[1:] == [
        "               0.000  |        #        n1 starts",
        "     1.000      lost  o--------x        Get colour",
        "               2.000  |        #        n1 crashes",
        "     2.000     3.000  o--------x        Get colour (node down)",
        "               4.000  |        #        n1 starts",
        "     5.000     6.000  |<-------o        GetReply nothing by n1",
    ]


def test_ladder_diagram_for_one_key_shows_only_its_requests_and_replies() -> None:
    trace: list[Passage | Note] = [
        Passage(0.0, 0.1, Envelope("c1", "n1", Get(1, ("colour",))), ""),
        Passage(0.0, 0.1, Envelope("c1", "n1", Get(2, ("shape",))), ""),
        Passage(0.2, 0.3, Envelope("n1", "c1", GetReply(2, (versions.EMPTY,), ("n1",))), ""),
        Passage(0.2, 0.4, Envelope("n1", "c1", GetReply(1, (versions.EMPTY,), ("n1",))), ""),
    ]
    drawn = list(ladder.draw(trace, ["c1", "n1"], key="colour"))
    assert [line.split()[-4:] for line in drawn[1:]] == [
        ["0.000", "100.000", "o------->|", "Get", "colour"][-4:],
        ["GetReply", "nothing", "by", "n1"],
    ]


def test_diagram_labels_actors_by_node_name_and_adds_a_prime_to_later_actors() -> None:
    one = versions.update(versions.EMPTY, versions.NOTHING_SEEN, "n1-7f3-1", b"green", 1.0)
    two = versions.update(one, one.context, "n1-9a2-1", b"blue", 2.0)
    trace: list[Passage | Note] = [
        Passage(0.0, 0.1, Envelope("n1", "c1", GetReply(1, (one,), ("n1",))), ""),
        Passage(0.2, 0.3, Envelope("n1", "c1", GetReply(2, (two,), ("n1",))), ""),
    ]
    drawn = list(ladder.draw(trace, ["c1", "n1"], contexts=True))
    assert [line.partition("by ")[2] for line in drawn[1:]] == ["n1 {n1:1}", "n1 {n1:1 n1':1}"]


@pytest.mark.slow
def test_command_prints_progress_for_several_seeds(capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["--seed", "3", "--seeds", "2"]) == 0
    assert "2 of 2 seeds, 0 with violations" in capsys.readouterr().out


@pytest.mark.slow
def test_diagram_has_an_operator_column_when_only_lost_machines_are_removed(capsys) -> None:
    plans = map(Plan.of_seed, count(1))
    seed = next(plan.seed for plan in plans if plan.lost_domains and not plan.changes)
    assert main(["--seed", str(seed)]) == 0
    assert "operator" in capsys.readouterr().out.partition("\n")[0].split()
