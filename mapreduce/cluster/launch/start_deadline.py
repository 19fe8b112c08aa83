"""The time for which `mapreduce up` waits for servers to become ready."""

import contextlib
import time

from dynamo import keyfiles
from dynamo.config import ClusterConfig
from dynamo.errors import DynamoError


class StartDeadline:
    """A deadline in `wait_s` seconds, which is postponed while the leader of `config` loads jobs.

    Workers are not ready before that load has ended, and with many jobs it can take minutes.
    Without a `config`, the deadline is fixed.
    """

    def __init__(self, wait_s: float, config: ClusterConfig | None) -> None:
        self._wait_s = wait_s
        self._config = config
        self._began_at = time.monotonic()
        self._ends_at = self._began_at + wait_s

    def has_passed(self) -> bool:
        """Return whether the wait is over. Call this regularly, so that a load is noticed."""
        if time.monotonic() > self._ends_at - self._wait_s / 2 and self._should_postpone():
            self._ends_at = time.monotonic() + self._wait_s
        return time.monotonic() > self._ends_at

    def _should_postpone(self) -> bool:
        from mapreduce.cluster.connection import PATIENCE_S, Connection  # slow to import

        config = self._config
        if not (config and config.masters) or time.monotonic() > self._began_at + PATIENCE_S:
            return False
        addresses = config.master_addresses.values()
        try:
            masters = Connection(addresses, key=keyfiles.of_cluster(config.keys))
            with contextlib.closing(masters):
                return masters.is_leader_loading()
        except DynamoError:  # The caller reports which server has failed to start.
            return False
