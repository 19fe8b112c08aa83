"""A program for `test_crashes` that upgrades a disk and commits to it.

Its arguments are ENGINE and FOLDER. It prints a line at the start, after each commit, and at the
end.
"""

import os
import sys
from pathlib import Path

from dynamo.disk import value_files
from dynamo.disk.contract import Write, copy_key
from dynamo.disk.engines import disk_class
from dynamo.errors import ReadOnly
from tests.dynamo.disk.records import large

FILES_PER_FOLDER = 2
A, B, C = (copy_key(1, name) for name in "abc")
OLD = {A: large("o")}
"""The records that an earlier release has left in the database."""
COMMITS = [
    [Write(B, large("b")), Write(C, large("c"))],
    [Write(A, None), Write(B, large("d")), Write(C, b"small")],
]


def main(engine, folder):
    value_files.FILES_PER_FOLDER = FILES_PER_FOLDER
    disk = disk_class(engine)(Path(folder))
    os.write(1, b"begins\n")
    disk.tidy()
    for writes in COMMITS:
        try:
            disk.commit(writes, sync=False)
        except ReadOnly:
            disk.recover()
            disk.commit(writes, sync=False)
        os.write(1, b"committed\n")
    os.write(1, b"ends\n")
    os._exit(0)


if __name__ == "__main__":
    main(*sys.argv[1:])
