"""Chooses the routes of a file's extents, and so the nodes that store them.

A route ends in a number, and the manifest records the route. So a writer can skip numbers until one
of an extent's owners is a node that it wants, a *home*. The other owners still vary by chance.

- A task's homes are the nodes on its host, so that one copy need not cross the network.
- Otherwise each *stretch* of extents has one home, so that one host has all of a large split. The
  nodes take turns in proportion to their shares of the ring.
"""

import random
from collections.abc import Collection
from itertools import count, islice, zip_longest

from dynamo.files.manifest import chunk_key
from dynamo.store import Store, partition_owners

STRETCH_EXTENTS = 16
"""The length of a stretch. It equals that of the default split of a terabyte."""
MAX_TRIES = 1000
"""How many routes are tried for an extent. A home may have lost all its partitions meanwhile."""

_random = random.SystemRandom()  # leaves the random numbers of user code alone


class Routes:
    """The routes of one upload."""

    def __init__(self, store: Store, upload: str) -> None:
        self._store = store
        self._unused = (f"{upload}:{number:05d}" for number in count())
        self._stretch = 0
        self._stretch_homes: Collection[str] = ()
        self._first_turn = _random.getrandbits(32)

    def anywhere(self) -> str:
        """Return a new route, whose owners are left to chance."""
        return next(self._unused)

    def of_extent(self, position: float, homes: Collection[str] = ()) -> str:
        """Return a new route for the extent that begins `position` full extents into the file.

        One of the extent's owners is among `homes`, or by default is the home of its stretch.
        """
        # Extents end at newlines and splits at round offsets, so the extent's middle decides.
        stretch = round(position) // STRETCH_EXTENTS
        if stretch != self._stretch:
            self._stretch = stretch
            self._stretch_homes = self._homes_in_turn(stretch)
        if wanted := homes or self._stretch_homes:
            fitting = (
                route for route in islice(self._unused, MAX_TRIES) if self._is_on(route, wanted)
            )
            return next(fitting, None) or self.anywhere()
        route = self.anywhere()  # most files have only one extent, so they need no search
        self._stretch_homes = self._store.locate(chunk_key(route, 0))[:1]
        return route

    def _is_on(self, route: str, nodes: Collection[str]) -> bool:
        return any(owner in nodes for owner in self._store.locate(chunk_key(route, 0)))

    def _homes_in_turn(self, stretch: int) -> Collection[str]:
        by_rank = zip_longest(*partition_owners(self._store))
        turns = [node for owners in by_rank for node in owners if node]
        return [turns[(self._first_turn + stretch) % len(turns)]] if turns else []
