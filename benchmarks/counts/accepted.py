"""The counts that may exceed those of a release, and why."""

from typing import NamedTuple


class Accepted(NamedTuple):
    """Permission for a count to reach `ratio` times the release's count."""

    ratio: float
    reason: str


ACCEPTED: dict[str, dict[str, Accepted]] = {}
"""The accepted counts, by the version that they are compared with and then by name."""
