"""Removes the map tasks that would read no row of a wide Parquet file.

Files are cut by size, but a row group belongs to the slice in which it begins. So a file with one
row group leaves all its later slices empty. Their tasks would still work out the type of each
column, and write a part with the whole schema. For a wide file that takes longer than the rows.
"""

import functools
from collections.abc import Sequence

from msgspec.structs import replace

from dynamo.store import Store
from mapreduce.data import formats
from mapreduce.data.inputs.reader import open_reader
from mapreduce.data.slices import COMPLETE, InputSpec, Slice, Split
from mapreduce.errors import BadRecord

MAX_SPLITS = 100
"""Larger inputs are left alone, because examining a file delays the job by a request."""
MIN_FOOTER_BYTES = 32 << 10
"""The footer size of about 200 columns. With a smaller footer, an empty task costs little."""
MAX_FOOTER_BYTES = 32 << 20
"""The largest footer that is parsed here, which may be in a master."""


def without_empty_splits(
    splits: list[Split], inputs: Sequence[InputSpec], store: Store
) -> list[Split]:
    """Merge each empty split of a wide file into the split before it."""
    if len(splits) > MAX_SPLITS:
        return splits

    ordinary_inputs: set[int] = set()

    @functools.cache
    def starts_in(file: Slice) -> list[int] | None:
        # An input's files usually have the same columns, so one ordinary file ends the search.
        if file.input in ordinary_inputs:
            return None
        if (starts := _row_group_starts(file, inputs[file.input], store)) is None:
            ordinary_inputs.add(file.input)
        return starts

    def is_empty(part: Slice) -> bool:
        if not (part.start and part.file_bytes) or part.missing != COMPLETE:
            return False
        starts = starts_in(replace(part, start=0, stop=part.file_bytes, nodes=(), local_share=1.0))
        return starts is not None and not any(part.start <= start < part.stop for start in starts)

    kept: list[Split] = []
    for number, split in enumerate(splits):
        if split.slices and all(map(is_empty, split.slices)):
            *earlier, last = kept[-1].slices
            kept[-1] = replace(
                kept[-1], slices=(*earlier, replace(last, stop=split.slices[-1].stop))
            )
        elif split.name or number == len(kept):
            kept.append(split)
        else:  # `sample` draws by the number of a split without a name
            kept.append(replace(split, name=str(number)))
    return kept


def _row_group_starts(file: Slice, spec: InputSpec, store: Store) -> list[int] | None:
    """Return where the row groups of a wide Parquet file begin, or None for any other file."""
    # Imported here, so that a small job of another format starts without the Parquet modules.
    from mapreduce.data.formats.parquet.opening import footer_bytes
    from mapreduce.data.formats.parquet.reading import ReadParquet

    read_format = formats.reading(spec.format).of_file(file.path)
    if not isinstance(read_format, ReadParquet):
        return None
    reader = open_reader(store, spec.folder)
    reader.prepare([file])
    if not MIN_FOOTER_BYTES <= footer_bytes(file, reader) <= MAX_FOOTER_BYTES:
        return None
    try:
        return [start for start, _ in read_format.sections(file, reader)]
    except BadRecord:  # a task reports the damage, or skips it if the job allows that
        return None
