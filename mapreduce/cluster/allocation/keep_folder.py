"""The `--keep` folder, which preserves the nodes' and master's data between Slurm allocations.

cluster.lock   locked by rank 0 while a cluster uses the folder
servers/       the data folders of the nodes and the master
nodes          the number of nodes, written once they have first formed a cluster
moving.ini     the new cluster.ini, while the nodes are being moved to its addresses
"""

import contextlib
import fcntl
import shutil
from collections.abc import Iterator
from pathlib import Path

from dynamo.config import load
from dynamo.errors import RequestError
from dynamo.net.server import relocation
from dynamo.system import atomic, lookup
from mapreduce.cluster.allocation.rendezvous import make_private


class Kept:
    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._nodes = folder / "nodes"
        self._moving = folder / "moving.ini"
        self.data = folder / "servers"
        self.lock = folder / "cluster.lock"

    @contextlib.contextmanager
    def locked(self) -> Iterator[None]:
        """Lock the `--keep` folder for the duration of the `with` block.

        Raise `RequestError` if it is not private, contains unrelated files, or is in use.
        """
        make_private(self._folder)
        if any(self._folder.iterdir()) and not lookup.exists(self.lock):
            raise RequestError(
                f"{self._folder} contains unrelated files: pass a new or empty folder to --keep"
            )
        with self.lock.open("ab") as file:
            try:
                fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                raise RequestError(
                    f"another cluster uses {self._folder}: wait until it has ended, or pass "
                    "another folder to --keep"
                ) from None
            except OSError as error:
                raise RequestError(
                    f"{self.lock} can't be locked ({error.strerror}): give `--keep` a folder on "
                    "a file system that supports locks"
                ) from error
            yield

    def node_count(self) -> int:
        """Return the number of nodes in the preserved store, or 0 before its first start."""
        return int(self._nodes.read_text()) if lookup.exists(self._nodes) else 0

    def cache_mb(self) -> int:
        """Return the size limit of the reuse cache: half of the space available to this folder.

        The other half is left for job outputs, which need the disk too.
        """
        used_bytes = sum(path.lstat().st_size for path in lookup.tree(self.data))
        return max(1, (shutil.disk_usage(self._folder).free + used_bytes) // 2 >> 20)

    def move_to(self, config: str) -> None:
        """Prepare the preserved nodes to start at the addresses in the cluster.ini `config`."""
        if not self.node_count():  # an interrupted first start has left no data worth keeping
            shutil.rmtree(self.data, ignore_errors=True)
            return
        # Finish an interrupted move first, because the nodes derive the same new cluster id
        # only if they all go through the same moves.
        if lookup.exists(self._moving):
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
