"""Plans the splits: the part of the input that each map task reads.

An extent larger than `split_bytes` is cut. Small adjacent slices are combined into one split; in
the store, mainly those that are on a common node. A split belongs to one input. Splits and their
slices are in the order of the input, because reducers receive values in this order. With
`task_per_file` each file is a split.
"""

import itertools
import operator
import sys
from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple

from dynamo.store import Store
from mapreduce.data import formats
from mapreduce.data.codecs import archive_of, codec_of
from mapreduce.data.formats import hive
from mapreduce.data.inputs.reader import Sources
from mapreduce.data.inputs.sources import SPLITS_LIMIT, Extent, InputFile
from mapreduce.data.locations import Files, file_name, source_of
from mapreduce.data.slices import InputSpec, Slice, Source, Split
from mapreduce.errors import JobError

FAR_PART = 16
"""To read less than 1/16 of `split_bytes` from another node costs less than a separate task."""


class Sizes(NamedTuple):
    """The limits for splits. One smaller than `least_bytes` is combined with the one next to it."""

    split_bytes: int
    least_bytes: int
    per_file: bool = False
    """If True, each file is one split, whatever its size."""
    combine_files: bool = True
    """If False, a split is one file or a part of it."""


def plan(
    kind: Files,
    inputs: Sequence[InputSpec],
    store: Store,
    *,
    split_bytes: int,
    least_split_bytes: int = 0,
    task_per_file: bool = False,
    combine_files: bool = True,
) -> list[Split]:
    """The splits of all `inputs`, at least one. Raises `InputMissing` before anything is read.

    `kind` says where plain paths are. A file that several inputs name with the same format and
    mapper is read once. A split has at most `split_bytes`, plus a rest of less than
    `least_split_bytes`. With `task_per_file` each file is one split, even an empty one. Small files
    are combined unless `combine_files` is False; then an empty file is a split, too.
    """
    sizes = _checked(split_bytes, least_split_bytes)._replace(combine_files=combine_files)
    if task_per_file:
        sizes = Sizes(sys.maxsize, 0, per_file=True)
    if not inputs:
        raise JobError("a job needs an input: name a file or a folder")
    slices = hive.with_columns(_slices(kind, inputs, Sources(store), sizes), inputs)
    never_combined = ("input",) if combine_files else ("input", "path")
    groups = itertools.groupby(slices, operator.attrgetter(*never_combined))
    splits = [split for _, group in groups for split in _splits(group, sizes)]
    if len(splits) > SPLITS_LIMIT:
        raise _too_many(len(splits), sizes)
    return splits or [Split(())]


def check(kind: Files, inputs: Sequence[InputSpec], store: Store) -> None:
    """Raise the same errors as `plan` for inputs that are missing or have invalid names."""
    if not inputs:
        raise JobError("a job needs an input: name a file or a folder")
    sources = Sources(store)
    for spec in inputs:
        formats.reading(spec.format)
        next(iter(sources[source_of(kind, spec.path)].find(spec.path, 1)), None)


def _checked(split_bytes: int, least_split_bytes: int) -> Sizes:
    if split_bytes < 1:
        raise JobError(f"split_bytes is at least 1, not {split_bytes}")
    if not 0 <= least_split_bytes <= split_bytes:
        raise JobError(
            f"least_split_bytes is from 0 to split_bytes, {split_bytes:,}, not {least_split_bytes}"
        )
    return Sizes(split_bytes, least_split_bytes)


def _too_many(count: int, sizes: Sizes) -> JobError:
    if sizes.per_file or not sizes.combine_files:
        option = "task_per_file" if sizes.per_file else "combine_files=False"
        return JobError(
            f"{option} would give this input {count:,} map tasks, one for each file, and "
            f"{SPLITS_LIMIT:,} is the most; leave it out, and small files are combined"
        )
    return JobError(
        f"splits of {sizes.split_bytes:,} bytes would give this input {count:,} map tasks, and "
        f"{SPLITS_LIMIT:,} is the most; choose a larger split_bytes"
    )


# Cutting -----------------------------------------------------------------------------------------


def _slices(
    kind: Files,
    inputs: Sequence[InputSpec],
    sources: Sources,
    sizes: Sizes,
) -> Iterator[Slice]:
    """The slices of all input files. Each file occurs once for each format and mapper."""
    seen: set[tuple[str, Source, str, int]] = set()
    for index, spec in enumerate(inputs):
        source = source_of(kind, spec.path)
        read_format = formats.reading(spec.format)
        has_index = getattr(read_format, "has_index", False)
        for file in sources[source].find(spec.path, sizes.split_bytes):
            identity = (file.real_path or file.path, source, spec.format, spec.mapper)
            if identity in seen:
                continue
            seen.add(identity)
            name = file_name(file.path)
            in_ranges = file.in_ranges and not codec_of(name) and not archive_of(name)
            splittable = source == "range" or (read_format.splittable and in_ranges)
            file_bytes = file.size_bytes if has_index and in_ranges else 0
            cut = (splittable or file_bytes > 0) and (source == "range" or not sizes.per_file)
            if not sizes.combine_files and not file.extents:
                cut = False  # an empty file is a split, too
            for extent in _cut(file, sizes) if cut else _whole(file):
                yield Slice(file.path, *extent, file.version, source, index, splittable, file_bytes)


def _whole(file: InputFile) -> Iterator[Extent]:
    """One extent for all of a file, even an empty one: that may be a record."""
    yield Extent(0, file.size_bytes, True, file.extents[0].nodes if file.extents else ())


def _cut(file: InputFile, sizes: Sizes) -> Iterator[Extent]:
    """The extents of a file, cut into ranges of at most `split_bytes`."""
    if file.size_bytes // sizes.split_bytes > SPLITS_LIMIT:
        raise _too_many(file.size_bytes // sizes.split_bytes, sizes)
    for extent in file.extents:
        starts_record = extent.starts_record
        for start, stop in _ranges(extent.start, extent.stop, sizes):
            yield Extent(start, stop, starts_record, extent.nodes)
            starts_record = False


def _ranges(start: int, stop: int, sizes: Sizes) -> Iterator[tuple[int, int]]:
    while stop - start > sizes.split_bytes:
        range_stop = start + sizes.split_bytes
        if stop - range_stop < sizes.least_bytes:
            break
        yield start, range_stop
        start = range_stop
    yield start, stop


# Combining ---------------------------------------------------------------------------------------


def _splits(slices: Iterable[Slice], sizes: Sizes) -> Iterable[Split]:
    """The splits of one input. Slices whose size the user has set are not combined."""
    slices = list(slices)
    if sizes.per_file or slices[0].source == "range":
        return [Split((part,)) for part in slices]
    return _combined(slices, sizes)


def _combined(slices: Iterable[Slice], sizes: Sizes) -> Iterator[Split]:
    """Combine adjacent slices of one input into splits, in their order.

    A split is larger than `split_bytes` only if one of its slices is, or if it would otherwise be
    smaller than `least_bytes`. Slices without a common node are combined only while the split is
    small (`FAR_PART`).
    """
    groups: list[list[Slice]] = []
    size_bytes = 0
    common: set[str] = set()
    for part in slices:
        fits = size_bytes + part.size_bytes <= sizes.split_bytes
        is_near = not part.nodes or not common.isdisjoint(part.nodes)
        is_small = size_bytes * FAR_PART < sizes.split_bytes
        if groups and (size_bytes < sizes.least_bytes or (fits and (is_near or is_small))):
            groups[-1].append(part)
            common.intersection_update(part.nodes)
            size_bytes += part.size_bytes
        else:
            groups.append([part])
            common = set(part.nodes)
            size_bytes = part.size_bytes
    if len(groups) > 1 and size_bytes < sizes.least_bytes:
        rest = groups.pop()
        groups[-1] += rest
    return (Split(tuple(group)) for group in groups)
