"""The warning about compressed files without any bytes.

Even empty content takes a few bytes when it is compressed, so such a file is probably unfinished.
It is read as empty all the same, because it may be a placeholder.
"""

from collections.abc import Iterable, Iterator

from mapreduce.data.codecs import codec_of
from mapreduce.data.locations import file_name
from mapreduce.data.slices import NUMBERED, Split


def warnings(splits: Iterable[Split]) -> Iterator[str]:
    """Yield one warning if the splits contain such files."""
    empty = (part for split in splits for part in split.slices if not part.stop)
    # The format "files" sets `name`, and does not decompress.
    files = (part.path for part in empty if part.source not in NUMBERED and not part.name)
    if paths := [path for path in files if codec_of(file_name(path))]:
        count = f" ({len(paths):,} compressed files are like this)" if len(paths) > 1 else ""
        yield (
            f"{paths[0]!r} has 0 bytes{count}, which no compressor writes, so it is read as empty; "
            "if a download or an export has failed, copy the file again"
        )
