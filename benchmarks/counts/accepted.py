"""The counts that may exceed those of a release, and why."""

from typing import NamedTuple


class Accepted(NamedTuple):
    """Permission for a count to reach `ratio` times the release's count."""

    ratio: float
    reason: str


_RECORDS_READS = (
    "A task records the versions of its libraries, and the code that it loads by name, so that "
    "reuse notices a change. Every run needs this, because a failed run keeps its finished tasks."
)

ACCEPTED: dict[str, dict[str, Accepted]] = {
    "0.7.0": {
        "empty task: task's bytecodes": Accepted(1.16, _RECORDS_READS),
        "tiny job: task's bytecodes": Accepted(1.16, _RECORDS_READS),
        "tiny action: task's bytecodes": Accepted(1.15, _RECORDS_READS),
        "action of two steps: task's bytecodes": Accepted(1.14, _RECORDS_READS),
    },
}
"""The accepted counts, by the version that they are compared with and then by name."""
