"""What `mapreduce status` says of a master."""

import pytest

from dynamo.cli.views.servers_view import master_row


@pytest.mark.parametrize(
    ("standing", "details"),
    [
        ({"leads": True, "term": 3, "leader": "m1", "trouble": ""}, "leader, term 3"),
        ({"leads": False, "term": 0, "leader": "m2", "trouble": ""}, "standby of m2"),
        ({"leads": False, "term": 0, "leader": "m1", "trouble": "can't"}, "elected; can't"),
        ({"leads": False, "term": 0, "leader": ""}, "standby"),  # of an earlier release
        (
            {"leads": False, "term": 0, "leader": "m2", "trouble": "has lost its log"},
            "standby of m2; has lost its log",
        ),
    ],
)
def test_the_details_of_a_master(standing, details):
    assert master_row("m1", "127.0.0.1:7400", standing)[-1] == details
