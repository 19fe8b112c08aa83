"""The counts that may exceed those of a release, and why."""

from typing import NamedTuple


class Accepted(NamedTuple):
    """Permission for a count to reach `ratio` times the release's count."""

    ratio: float
    reason: str


_AS_IN_A_LOOP = (
    "A task receives more of the program's settings and restores them, and flushes the files that "
    "its variables keep open. Without that, a function would not behave as in a plain loop."
)

ACCEPTED: dict[str, dict[str, Accepted]] = {
    "0.9.0": {
        "empty task: task's bytecodes": Accepted(1.29, _AS_IN_A_LOOP),
        "tiny job: task's bytecodes": Accepted(1.16, _AS_IN_A_LOOP),
        "tiny action: task's bytecodes": Accepted(1.11, _AS_IN_A_LOOP),
        "action of two steps: task's bytecodes": Accepted(1.12, _AS_IN_A_LOOP),
    }
}
"""The accepted counts, by the version that they are compared with and then by name."""
