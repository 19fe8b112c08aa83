"""Helpers that build records and inspect a disk's folder."""

from dynamo.disk import ledger, record
from dynamo.disk.contract import LARGE_BYTES
from dynamo.values.versions import EMPTY, update


def record_of(value):
    return record.of_siblings(update(EMPTY, None, "", value, 1.0))


def large(letter):
    return record_of(letter.encode() * LARGE_BYTES)


def value_files(folder):
    return sorted(path for path in folder.glob("values/*/*"))


def value_file_contents(folder):
    """Return the sorted contents of all value files in `folder`."""
    return sorted(path.read_bytes() for path in value_files(folder))


def unsynced_files(disk):
    """Map the number of each file that is marked as unsynced to its record's key."""
    marks = disk._scan(ledger.UNSYNCED, ledger.UNSYNCED + b"\xff")
    return {int.from_bytes(mark[-8:]): key for mark, key in marks}


def folder_bytes(folder):
    return sum(path.stat().st_size for path in folder.rglob("*") if path.is_file())


def everything(disk):
    return dict(disk.scan(b"", b"\xff"))


def run_maintenance(disk):
    """Run the disk's background maintenance to completion, as a running node would."""
    for _ in range(3):
        while disk.tidy():
            pass
