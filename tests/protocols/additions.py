"""Protocol additions that needed no new protocol number. See `dynamo.release` for the rule."""

PROVEN: dict[tuple[str, int], dict[str, str]] = {}
"""For each protocol and number, the additions and the tests that prove them compatible.

Each test runs the earlier release together with the current release. If `breaking_changes` reports
the addition, use its message as the key, and "FILE::TEST" as the value. Keep the entry until the
protocol number changes, or `release.OLDEST_PEER` has the addition too.
"""
