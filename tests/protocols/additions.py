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
            "::test_old_release_never_widens_bucket_scoped_credentials"
        ),
    },
    ("node", 14): {
        (
            "hash of a segment was `'8d4a36483fa4e72df0df78e2c8318950'`, "
            "and is now `'47ac5f09e64b5a6dbe92f0974697ff20'`"
        ): (
            "tests/protocols/test_trees_beside_0_4.py"
            "::test_nodes_of_both_releases_repair_each_other_and_take_a_new_member"
        ),
    },
}
"""By protocol and number: each addition, with the test that runs the earlier release beside this
one. If `comparison.breaks` reports the addition, use its words. It stays here as long as the number
does, even once it is recorded."""
