"""What protocols have gained without a new number: `dynamo.release` has the rule."""

_DROPS = (
    "tests/protocols/test_drops_beside_0_2.py"
    "::test_pieces_are_deleted_by_name_until_the_last_node_is_upgraded"
)

PROVEN = {
    ("client", 14): {
        "message DropEphemeral is new": _DROPS,
        "message DropEphemeralReply is new": _DROPS,
        "the list of buckets in Person.access_key is new": (
            "tests/dynamo/s3/test_beside_0_2.py"
            "::test_the_old_release_never_widens_the_credentials_of_a_tool"
        ),
    },
}
"""By protocol and number: each addition, with the test that runs the earlier release beside this
one. If `comparison.breaks` reports the addition, use its words. It stays here as long as the number
does, even once it is recorded."""
