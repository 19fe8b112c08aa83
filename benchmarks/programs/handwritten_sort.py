"""A handwritten parallel sort, in which each process sorts one key range.

The range boundaries come from a sample of the records. Every process reads the whole file, and
sorts and writes the records in its range, so no records are sent between processes. The file must
fit in each process's memory.
"""

import multiprocessing
import sys
from pathlib import Path

SAMPLES = 1000
SAMPLE_BYTES = 1000
"""The bytes to read per sample, which must be more than the length of a record."""
Range = tuple[Path, Path, bytes, bytes | None]


def boundaries(path: Path, ranges: int) -> list[bytes]:
    """Return the boundaries that divide the records into ranges of about equal size."""
    size = path.stat().st_size
    sample = []
    with path.open("rb") as file:
        for position in range(0, size, max(1, size // SAMPLES)):
            file.seek(position)
            lines = file.read(SAMPLE_BYTES).split(b"\n")
            sample.append(lines[1] if position and len(lines) > 1 else lines[0])
    sample.sort()
    return [sample[len(sample) * number // ranges] for number in range(1, ranges)]


def sort_range(job: Range) -> None:
    """Sort and write the records from `low` (inclusive) to `high` (exclusive)."""
    path, part, low, high = job
    lines = path.read_bytes().splitlines(keepends=True)
    if high is None:
        mine = [line for line in lines if low <= line]
    else:
        mine = [line for line in lines if low <= line < high]
    del lines
    mine.sort()
    with part.open("wb") as file:
        file.writelines(mine)


def run(output: Path, path: Path, processes: int = 2) -> None:
    """Sort the lines of `path` into files in the folder `output`, one for each process."""
    output.mkdir()
    lows = [b"", *boundaries(path, processes)]
    highs = [*lows[1:], None]
    jobs = [
        (path, output / f"part-{number:05d}", low, high)
        for number, (low, high) in enumerate(zip(lows, highs))
    ]
    with multiprocessing.get_context("spawn").Pool(processes) as pool:
        pool.map(sort_range, jobs, chunksize=1)


if __name__ == "__main__":
    run(*map(Path, sys.argv[1:]))
