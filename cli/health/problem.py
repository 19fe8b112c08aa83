"""One problem of a cluster, with its remedy."""

from typing import Any, NamedTuple

CHECK_KEY = "check DYNAMO_KEY, and `keys` in cluster.ini"
"""The remedy for a refusal of this client, if the refusal names no remedy."""


def start(kind: str, name: str) -> str:
    """Return the remedy for a server that does not answer, because it has ended or hangs."""
    return (
        "start it with `mapreduce up` on its host; if it runs already, read its log, or stop it "
        f"first with `mapreduce down {kind}-{name}`"
    )


class Problem(NamedTuple):
    """Something that an operator should know about.

    >>> print(Problem("master_down", "m2 does not answer", "start it", server="m2"))
    m2 does not answer; start it
    """

    name: str
    """The kind of problem. Scripts depend on these names, so a name never changes."""
    message: str
    remedy: str
    server: str = ""
    """The name of the server that has the problem, or "" if it is not a single server."""
    is_outage: bool = False
    """Whether some reads, writes or jobs can't be served."""

    @classmethod
    def from_error(cls, name: str, error: str, default_remedy: str, server: str) -> "Problem":
        """Create a problem from a server's error message, which is "CAUSE" or "CAUSE; REMEDY"."""
        cause, _, remedy = error.partition("; ")
        return cls(name, cause, remedy or default_remedy, server)

    def __str__(self) -> str:
        return f"{self.message}; {self.remedy}"

    @property
    def severity(self) -> str:
        return "outage" if self.is_outage else "attention"

    def as_json(self) -> dict[str, Any]:
        return {
            "name": self.name,
            "severity": self.severity,
            "server": self.server or None,
            "message": self.message,
            "remedy": self.remedy,
        }
