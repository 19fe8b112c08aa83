"""The folder of `--keep`, in which the store and the master outlast an allocation.

cluster.lock   locked by the first member
servers/       their data
nodes          the number of nodes; it exists once they have formed a cluster
moving.ini     the cluster.ini to whose addresses the nodes are being moved
"""

import contextlib
import fcntl
import shutil
from collections.abc import Iterator
from pathlib import Path

from dynamo import atomic
from dynamo.config import load
from dynamo.errors import RequestError
from dynamo.net.server import relocation
from mapreduce.cluster.allocation.meeting import make_private


class Kept:
    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._nodes = folder / "nodes"
        self._moving = folder / "moving.ini"
        self.data = folder / "servers"
        self.lock = folder / "cluster.lock"

    @contextlib.contextmanager
    def locked(self) -> Iterator[None]:
        """Raises `RequestError` unless the folder is ours, and no other cluster uses it."""
        make_private(self._folder)
        if any(self._folder.iterdir()) and not self.lock.exists():
            raise RequestError(f"{self._folder} has other files: give --keep a new folder")
        with self.lock.open("ab") as file:
            try:
                fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                raise RequestError(
                    f"another cluster uses {self._folder}: wait for it, or --keep another folder"
                ) from None
            except OSError as error:
                raise RequestError(
                    f"{self.lock} can't be locked ({error.strerror}): --keep needs locks"
                ) from error
            yield

    def node_count(self) -> int:
        """0 before the first start."""
        return int(self._nodes.read_text()) if self._nodes.exists() else 0

    def cache_mb(self) -> int:
        """Half of the room that the folder could take. Outputs need the disk too."""
        used_bytes = sum(path.lstat().st_size for path in self.data.rglob("*"))
        return max(1, (shutil.disk_usage(self._folder).free + used_bytes) // 2 >> 20)

    def move_to(self, config: str) -> None:
        """Let the nodes start at the addresses in this text of a cluster.ini."""
        if not self.node_count():  # a first start that was cut off has run no job
            shutil.rmtree(self.data, ignore_errors=True)
            return
        if self._moving.exists():  # all nodes must make the same moves, to get the same id
            self._finish_move()
        atomic.write(self._moving, config.encode())
        self._finish_move()

    def _finish_move(self) -> None:
        config = load(self._moving)
        for node in config.nodes:
            relocation.detach(config, node.name)
        self._moving.unlink()

    def note_formed(self, node_count: int) -> None:
        atomic.write(self._nodes, b"%d\n" % node_count)
