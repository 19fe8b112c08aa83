"""Identifies the sources of the core. setup.py runs this file alone, so it imports nothing ours."""

import zlib
from pathlib import Path


def source_checksum() -> int:
    """The CRC-32 of the Cython files in this folder."""
    sources = sorted(Path(__file__).parent.glob("*.p[xy][ix]"))
    return zlib.crc32(b"".join(path.read_bytes() for path in sources if path.suffix != ".pyi"))
