"""`LocalCluster`: a cluster on this machine that a Python program starts and stops."""

import subprocess
import sys
from pathlib import Path

from dynamo.errors import ConfigError, DynamoError
from dynamo.system.interrupts import OneLineInterrupt
from mapreduce.cluster.launch import attached_cluster
from mapreduce.runners.cluster.client import Cluster


class LocalCluster(Cluster):
    """A `Cluster` on this machine, whose servers start with this object and stop when it is closed.

    It needs no cluster.ini.

    ```python
    import io

    from dynamo import files
    from mapreduce import Dataset, LocalCluster

    with LocalCluster(nodes=3, workers=2) as cluster:
        files.write(cluster.store, "/be.txt", io.BytesIO(b"to be or not to be"))
        assert Dataset.read("/be.txt").flat_map(str.split).count(cluster=cluster) == 6
    ```

    The servers stop at the latest when the program ends, even if it is killed.

    Args:
        nodes: Number of store nodes.
        workers: Number of workers.
        folder: Where to keep the data, with a cluster.ini. The same call then starts the cluster
            again, and so does `mapreduce up` in that folder. Without a folder the data is
            temporary, so read results before the cluster is closed.

    Raises:
        DynamoError: A server can't start. The message includes the end of its log.
    """

    def __init__(self, nodes: int = 3, workers: int = 2, folder: str | Path | None = None) -> None:
        if nodes < 1 or workers < 1:
            raise ConfigError(
                f"LocalCluster(nodes={nodes}, workers={workers}): it needs at least one of each"
            )
        command = [sys.executable, "-P", "-m", attached_cluster.__name__, str(nodes), str(workers)]
        command += [] if folder is None else [str(folder)]
        self._servers = subprocess.Popen(
            command,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            text=True,
            start_new_session=True,  # Ctrl-C must not stop the servers before this program's end
        )
        try:
            with OneLineInterrupt():
                path, key = self._line(), self._line()
                super().__init__(path, key=key)
        except BaseException:
            self._stop()
            raise

    def close(self) -> None:
        """Close the connections and stop the servers. Read any job results first."""
        super().close()
        self._stop()

    def __fspath__(self) -> str:
        """Return the path of the cluster.ini, so that this object can be passed as `cluster=`."""
        return str(self.config.path)

    def _line(self) -> str:
        """Read a line that the launcher prints once all servers are up, or raise its error."""
        assert self._servers.stdout
        if line := self._servers.stdout.readline():
            return line.removesuffix("\n")
        _, errors = self._servers.communicate()
        raise DynamoError(errors.strip())

    def _stop(self) -> None:
        self._servers.terminate()
        self._servers.communicate()
