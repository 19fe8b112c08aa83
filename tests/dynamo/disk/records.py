"""Records for tests of disks, and what a disk's folder has of them."""

from dynamo.disk import ledger, record
from dynamo.disk.contract import LARGE_BYTES
from dynamo.values.versions import EMPTY, update


def record_of(value):
    return record.of_siblings(update(EMPTY, None, "", value, 1.0))


def large(letter):
    return record_of(letter.encode() * LARGE_BYTES)


def value_files(folder):
    return sorted(path for path in folder.glob("values/*/*"))


def in_files(folder):
    """The contents of all files of large values, sorted."""
    return sorted(path.read_bytes() for path in value_files(folder))


def unsynced(disk):
    """Number of each file that is marked as unsynced -> key of its record."""
    marks = disk._scan(ledger.UNSYNCED, ledger.UNSYNCED + b"\xff")
    return {int.from_bytes(mark[-8:]): key for mark, key in marks}


def folder_bytes(folder):
    return sum(path.stat().st_size for path in folder.rglob("*") if path.is_file())


def everything(disk):
    return dict(disk.scan(b"", b"\xff"))


def tidy(disk):
    """As a node does for a few seconds."""
    for _ in range(3):
        while disk.tidy():
            pass
