"""Keys and a background writer that reveal whether a cluster loses data."""

import threading

from dynamo.errors import DynamoError
from dynamo.net.client import Client
from tests.support.waiting import DEADLINE_S, wait_until

KEPT = {f"kept/{number}": b"value %d" % number for number in range(300)}


PAUSE_S = 0.03
"""The pause between writes, which leaves the nodes time to transfer partitions."""


class Writer:
    """A thread that writes increasing counters and checks that no acknowledged value is lost."""

    def __init__(self, client: Client) -> None:
        self.acknowledged: dict[str, int] = {}
        """The highest acknowledged count of each key."""
        self.wrong: list[str] = []
        self.failed: list[DynamoError] = []
        self._client = client
        self._ended = threading.Event()
        self._thread = threading.Thread(target=self._run)

    def __enter__(self) -> "Writer":
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._ended.set()
        self._thread.join()

    def _run(self) -> None:
        count = 0
        while not self._ended.wait(PAUSE_S):
            count += 1
            key = f"counted/{count % 20}"
            try:
                self._look(key)
                self._client.put(key, b"%d" % count, timeout_s=DEADLINE_S)
                self.acknowledged[key] = count
            except DynamoError as error:
                self.failed.append(error)

    def _look(self, key: str) -> None:
        least = self.acknowledged.get(key, 0)
        found = self._client.get(key, timeout_s=DEADLINE_S).value
        if int(found or b"0") < least:
            self.wrong.append(f"{key}: {found!r}, and {least} was acknowledged")

    def goes_on(self) -> bool:
        """Wait until another write is acknowledged, then return True."""
        before = sum(self.acknowledged.values())
        wait_until(lambda: sum(self.acknowledged.values()) > before, "the writer to go on")
        return True
