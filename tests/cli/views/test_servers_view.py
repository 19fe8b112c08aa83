"""A master's row in the output of `mapreduce status`."""

import pytest

from dynamo.cli.views.servers_view import master_row


@pytest.mark.parametrize(
    ("standing", "details"),
    [
        ({"leads": True, "term": 3, "leader": "m1", "trouble": ""}, "leader, term 3"),
        ({"leads": False, "term": 0, "leader": "m2", "trouble": ""}, "standby of m2"),
        ({"leads": False, "term": 0, "leader": "m1", "trouble": "can't"}, "elected; can't"),
        ({"leads": False, "term": 0, "leader": ""}, "standby"),  # older releases omit "trouble"
        (
            {"leads": False, "term": 0, "leader": "m2", "trouble": "has lost its log"},
            "standby of m2; has lost its log",
        ),
    ],
)
def test_master_row_shows_the_role_and_any_trouble(standing, details):
    assert master_row("m1", "127.0.0.1:7400", standing)[-1] == details
