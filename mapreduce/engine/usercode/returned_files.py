"""Reads the contents that user code returns for the format "files".

This module belongs in `usercode` so that `frames` treats the files it opens as read by the user.
"""

import os
from collections.abc import Iterator
from pathlib import Path

from dynamo.system import lookup
from mapreduce.data.formats.contract import shown
from mapreduce.errors import JobError

_BLOCK_BYTES = 1 << 20


def blocks_of(name: str, content: object) -> Iterator[tuple[bytes, int]]:
    """Yield a file's content as (block, record count) for `Output.write`, counting one record."""
    yield b"", 1
    if isinstance(content, bytes | bytearray | memoryview):
        data = bytes(content)
        yield from ((data[at : at + _BLOCK_BYTES], 0) for at in range(0, len(data), _BLOCK_BYTES))
    elif isinstance(content, os.PathLike):
        if lookup.is_dir(Path(content)):
            raise JobError(f"the content of {name!r} is a folder: return its files with flat_map")
        with Path(content).open("rb") as file:
            while block := file.read(_BLOCK_BYTES):
                yield block, 0
    else:
        raise JobError(
            f"the content of {name!r} must be bytes or a pathlib.Path, not {shown(content)}: "
            "return text.encode() for a string, or Path(file) for a file"
        )
