"""Refuses compressed files without any bytes.

Even empty content takes a few bytes when it is compressed, so such a file is probably unfinished.
"""

from collections.abc import Iterable

from mapreduce.data.codecs import codec_of
from mapreduce.data.locations import file_name
from mapreduce.data.slices import NUMBERED, Split
from mapreduce.errors import JobError


def check(splits: Iterable[Split]) -> None:
    """Raise `JobError` if the splits contain such files."""
    empty = (part for split in splits for part in split.slices if not part.stop)
    # The format "files" sets `name`, and does not decompress.
    files = (part.path for part in empty if part.source not in NUMBERED and not part.name)
    if paths := [path for path in files if codec_of(file_name(path))]:
        count = f" ({len(paths):,} compressed files are like this)" if len(paths) > 1 else ""
        raise JobError(
            f"{paths[0]!r} has 0 bytes{count}, which no compressor writes: if a download or an "
            "export has failed, copy the file again, and otherwise delete it"
        )
