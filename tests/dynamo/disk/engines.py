"""Storage engine lookup for tests that run on every engine."""

import pytest

from dynamo.disk.local import LocalDisk

SORTED = "*.[ls][ds][bt]"
"""A glob pattern for sorted table files: LevelDB's .ldb and RocksDB's .sst."""
ENGINES = ("leveldb", "rocksdb")


def engine_named(name: str) -> type[LocalDisk]:
    """Return an engine's disk class, or skip the test if its library is not installed."""
    if name == "leveldb":
        pytest.importorskip("plyvel")
        from dynamo.disk.leveldb import LevelDisk

        return LevelDisk
    pytest.importorskip("rocksdict")
    from dynamo.disk.rocksdb import RocksDisk

    return RocksDisk


def other_engine(engine):
    return engine_named(next(name for name in ENGINES if name != engine.engine))
