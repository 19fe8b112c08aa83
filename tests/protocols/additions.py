"""Protocol additions that needed no new protocol number. See `dynamo.release` for the rule."""

_DROPS = (
    "tests/protocols/test_drops_beside_0_2.py"
    "::test_pieces_are_deleted_by_name_until_the_last_node_is_upgraded"
)
_COPYING = (
    "tests/protocols/test_growth_beside_0_7.py"
    "::test_rolling_upgrade_with_a_crash_and_a_join_in_the_middle"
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
        "message ReadCopies is new": _COPYING,
        "message ReadCopiesReply is new": _COPYING,
        (
            "hash of a segment was `'8d4a36483fa4e72df0df78e2c8318950'`, "
            "and is now `'47ac5f09e64b5a6dbe92f0974697ff20'`"
        ): (
            "tests/protocols/test_trees_beside_0_4.py"
            "::test_nodes_of_both_releases_repair_each_other_and_take_a_new_member"
        ),
    },
}
"""For each protocol and number, the additions and the tests that prove them compatible.

Each test runs the earlier release together with the current release. If `breaking_changes` reports
the addition, use its message as the key. Keep the entry until the protocol number changes, even
after the addition has been recorded.
"""
