"""The storage engines by name, for tests that hold for each of them."""

import pytest

from dynamo.disk.local import LocalDisk

SORTED = "*.[ls][ds][bt]"
"""The sorted files: .ldb of LevelDB, .sst of RocksDB."""
ENGINES = ("leveldb", "rocksdb")


def engine_named(name: str) -> type[LocalDisk]:
    """The disk of this engine; skips the test where its library is not installed."""
    if name == "leveldb":
        pytest.importorskip("plyvel")
        from dynamo.disk.leveldb import LevelDisk

        return LevelDisk
    pytest.importorskip("rocksdict")
    from dynamo.disk.rocksdb import RocksDisk

    return RocksDisk


def other_engine(engine):
    return engine_named(next(name for name in ENGINES if name != engine.engine))
