"""Divides files into slices of whole lines, for the handwritten programs."""

from collections.abc import Sequence
from pathlib import Path

SLICE_BYTES = 16 << 20
Slice = tuple[Path, int, int]


def slices(path: Path, at_least: int = 1) -> Sequence[Slice]:
    """Divide a file into `at_least` or more (path, start, stop) slices of at most 16 MiB.

    If `path` is a folder, return the slices of all its files.
    """
    if path.is_dir():
        return [part for file in sorted(path.iterdir()) for part in slices(file)]
    size = path.stat().st_size
    step = max(1, min(SLICE_BYTES, -(-size // at_least)))
    return [(path, at, min(at + step, size)) for at in range(0, size, step)]


def text_of(part: Slice) -> str:
    """Return the lines that begin in a slice, without the final newline."""
    path, start, stop = part
    with path.open("rb") as file:
        if start:
            file.seek(start - 1)
            file.readline()
        text = file.read(max(0, stop - file.tell()))
        if text and not text.endswith(b"\n"):
            text += file.readline()
    return text.decode().removesuffix("\n")
