"""Finds the nodes that are short of disk space, so that a job stores no more than usual there."""

import math
import time
from collections.abc import Callable, Mapping
from typing import Any

from dynamo.addresses import host_of

VALID_S = 30.0
"""How long the answers are used, so that a series of short jobs asks only once."""
TIMEOUT_S = 0.5

Ask = Callable[[list[str], float], Mapping[str, dict[str, Any] | str]]
"""Returns the status, or the reason for its absence, for each address, within a timeout."""


class SpaceSurvey:
    """The nodes' latest answers about their free space."""

    def __init__(self) -> None:
        self._short: frozenset[str] = frozenset()
        self._valid_until = -math.inf

    def short_nodes(self, addresses: Mapping[str, str], ask: Ask) -> frozenset[str]:
        """Return the nodes that say that they are short of space.

        Nodes that all share one host are not asked, because all of them are equally near.
        """
        if time.monotonic() >= self._valid_until and len(set(map(host_of, addresses.values()))) > 1:
            statuses = ask(list(addresses.values()), TIMEOUT_S)
            self._short = frozenset(
                node
                for node, address in addresses.items()
                if isinstance(status := statuses[address], dict) and status["disk"]["space"] != "ok"
            )
            self._valid_until = time.monotonic() + VALID_S
        return self._short
