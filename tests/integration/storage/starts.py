"""What a node, a master and `mapreduce cluster --keep` do with their folders when they start.

As a program, this performs one start. Its arguments are a key of `SERVERS` and the folder.
"""

import gzip
import os
import pickle
import sys
from contextlib import closing
from pathlib import Path

from dynamo.config import load
from dynamo.disk.contract import Write, copy_key
from dynamo.disk.engines import default_engine, open_disk
from dynamo.errors import DynamoError
from dynamo.net.layout import first_state
from dynamo.net.server import relocation
from mapreduce.cluster.allocation.keep_folder import Kept
from mapreduce.cluster.consensus.raftlog import RaftLog
from tests.dynamo.disk.records import large

END = "end-of-start"
"""A node looks up this name in its folder, to show in a trace where its start ends."""


class Node:
    """A node with records in a sorted file, in its log and in value files."""

    def __init__(self, engine):
        self._engine = engine
        self.data = {
            copy_key(1, name): large(name) if name in "ac" else name.encode() for name in "abcd"
        }

    def open(self, folder):
        return closing(open_disk(folder, self._engine, node="n0", fsync=True, reserve_bytes=0))

    def fill(self, folder):
        writes = [Write(*item) for item in self.data.items()]
        for half in writes[:2], writes[2:]:  # opening moves the log's records to a sorted file
            with self.open(folder) as disk:
                disk.commit(half, sync=True)

    def start(self, folder):
        """Open the folder, and return the data that it contains."""
        with self.open(folder) as disk:
            os.access(folder / END, os.F_OK)
            return dict(disk.scan(copy_key(1, "a"), copy_key(1, "z")))


class Master:
    """A master with a snapshot, and a log that begins before the snapshot's last entries."""

    _entries = tuple((b"command %d" % index, index, 2) for index in range(2, 7))
    data = list(_entries[1:]), "m2"

    def fill(self, folder):
        folder.mkdir()
        log = RaftLog(folder)
        log.setCurrentTerm(2, "m2")
        for entry in self._entries:
            log.add(*entry)
        log._destroy()
        snapshot = [{}, {}], self._entries[2], self._entries[1], set()
        (folder / "raft.dump").write_bytes(gzip.compress(pickle.dumps(snapshot)))

    def start(self, folder):
        log = RaftLog(folder)
        log._destroy()
        return log[:], log.getVotedForNodeId()


class KeptCluster:
    """The `--keep` folder of a cluster that starts again at other addresses."""

    def __init__(self):
        self._node = Node(default_engine())
        self.data = 1, self._node.data

    def _config(self, kept, port):
        return f"[cluster]\n[node n0]\naddress = 127.0.0.1:{port}\ndata = {kept.data}/n0\n"

    def fill(self, folder):
        kept = Kept(folder)
        with kept.locked():
            self._node.fill(kept.data / "n0")
            (path := folder.with_name("first.ini")).write_text(self._config(kept, port=1))
            with self._node.open(kept.data / "n0") as disk:
                relocation._save(disk, first_state(load(path)))
            kept.note_formed(1)

    def start(self, folder):
        kept = Kept(folder)
        with kept.locked():
            node_count = kept.node_count()
            kept.cache_mb()
            kept.move_to(self._config(kept, port=2))
            return node_count, self._node.start(kept.data / "n0")


SERVERS = {
    "leveldb": Node("leveldb"),
    "rocksdb": Node("rocksdb"),
    "master": Master(),
    "keep": KeptCluster(),
}


def main(name, folder):
    server = SERVERS[name]
    try:
        print("complete" if server.start(Path(folder)) == server.data else "incomplete")
    except (DynamoError, OSError) as error:
        print(f"failed: {error!r}")


if __name__ == "__main__":
    main(*sys.argv[1:])
