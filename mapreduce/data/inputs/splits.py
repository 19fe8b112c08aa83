"""Plans the splits: the part of the input that each map task reads.

Large files are cut, and small adjacent ones are combined (`split_sizes`). A split belongs to one
input. Splits and their slices are in the order of the input, because reducers receive values in
this order. Only the names and sizes of files decide; the nodes of a slice are looked up afterwards.
"""

import contextlib
import itertools
import re
from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from typing import NamedTuple

import mapreduce.data.inputs.lake_tables as lake_tables
import mapreduce.data.inputs.naming as naming
import mapreduce.data.inputs.uploads as uploads
from dynamo.store import Store
from mapreduce.data import formats
from mapreduce.data.codecs import archive_of, codec_of
from mapreduce.data.formats import hive
from mapreduce.data.inputs.mixed_formats import MixCheck, check_named_outputs, files_to_read
from mapreduce.data.inputs.own_outputs import marked
from mapreduce.data.inputs.partition_records import with_records
from mapreduce.data.inputs.publishing import between_commits
from mapreduce.data.inputs.reader import Sources
from mapreduce.data.inputs.sources import SPLITS_LIMIT, InputFile, partitioned
from mapreduce.data.inputs.split_sizes import (
    MAX_SPLIT_BYTES,
    SMALL_BYTES,
    Sizes,
    combine,
    combine_stably,
    cut,
    cut_stably,
    max_split_bytes,
    rank_of,
)
from mapreduce.data.locations import Files, file_name, is_within_scan, source_for
from mapreduce.data.outputs.parts import portion_id
from mapreduce.data.slices import NUMBERED, InputSpec, Slice, Source, Split
from mapreduce.errors import InputMissing, JobError

_SURROGATE = re.compile("[\ud800-\udfff]")


class _Found(NamedTuple):
    """A file chosen for reading, with the index of the step's input that it belongs to."""

    file: InputFile
    name: str
    """A name that is unique in the step and independent of the input's location.

    It is "" if the step's only input is a single file.
    """
    source: Source
    input: int
    splittable: bool
    is_divided: bool
    """True if the format can divide the file among tasks; see `ReadFormat.divides`."""
    number: int
    """The file's index among the files of its input."""
    offset: int
    """The total size of the input's earlier files."""


class _TooManySplits(JobError):
    """The input would have more than `SPLITS_LIMIT` splits. Larger splits would help."""


def plan(
    kind: Files,
    inputs: Sequence[InputSpec],
    store: Store,
    *,
    split_bytes: int | None,
    listed: Mapping[str, Sequence[InputFile]] | None = None,
    least_split_bytes: int = 0,
    min_file_bytes: int = 0,
    task_per_file: bool = False,
    combine_files: bool = True,
    least_numbers: int = 0,
    prefers_small: bool = False,
    stable_inputs: Collection[int] = (),
    whole_inputs: Collection[int] = (),
) -> list[Split]:
    """Divide a step's inputs into splits, and return at least one.

    A file that several inputs name with the same format and mapper is read once.

    Args:
        kind: Where plain paths are looked up.
        inputs: The step's inputs.
        store: The store for inputs that are stored files or keys.
        split_bytes: The maximum split size, or None to derive it from the input's size.
        listed: Results of `find` by path. These paths are not listed again.
        least_split_bytes: Smaller remainders join a neighbour, even beyond `split_bytes`.
        min_file_bytes: Without `split_bytes`, an input's files count as at least this large on
            average, because opening a file takes time too.
        task_per_file: Make each file one split, even an empty file.
        combine_files: Let small files share a split. If False, an empty file is a split too.
        least_numbers: The minimum count of numbers in a range's splits, except the last.
        prefers_small: Enlarge a large input's splits only if there would be too many.
        stable_inputs: Indexes of inputs whose splits must not depend on where the input
            ends. Their total size is ignored, and only files that are portions are combined.
        whole_inputs: Indexes of inputs in which each file is one split.

    Raises:
        InputMissing: An input names no files.
    """
    sizes = _check_sizes(MAX_SPLIT_BYTES if split_bytes is None else split_bytes, least_split_bytes)
    if not inputs:
        raise JobError("a job needs an input: name a file or a folder")
    known = listed or {}
    sources = _sources(store, inputs)
    listings = [
        known[spec.path]
        if spec.path in known
        else find(kind, spec, store, split_bytes, task_per_file)
        for spec in inputs
    ]
    keeps_apart = task_per_file or not combine_files
    in_partitions: list[list[hive.PartitionedFile]] = [[] for _ in inputs]
    files = list(_choose_files(kind, inputs, listings, in_partitions, keeps_apart))
    if len(files) == 1 and not files[0].file.name:
        # Ignore a single file's name, so that a renamed copy or a pipe gets the same splits.
        files = [files[0]._replace(name="")]
    extra_bytes: dict[int, int] = {}
    if split_bytes is None:
        counted = [
            chosen
            for chosen in files
            if chosen.source not in NUMBERED and chosen.input not in stable_inputs
        ]
        extra_bytes = _extra_bytes(counted, min_file_bytes)
        weights = (chosen.file.size_bytes + extra_bytes[chosen.input] for chosen in counted)
        sizes = sizes._replace(input_bytes=sum(weights))

    def divide(sizes: Sizes) -> list[Split]:
        named = [
            (chosen.name, _make_slice(chosen, start, stop, inputs[chosen.input]))
            for chosen in files
            for start, stop in _cut_file(
                chosen,
                None if task_per_file or chosen.input in whole_inputs else sizes,
                keeps_apart,
                chosen.input in stable_inputs,
            )
        ]
        unmarked = (part for _, part in named)
        slices = hive.with_columns(marked(unmarked, inputs, sources), inputs, in_partitions)
        groups = itertools.groupby(
            zip((name for name, _ in named), slices, strict=True),
            lambda entry: (
                entry[0] if keeps_apart or entry[1].input in whole_inputs else entry[1].input
            ),
        )
        splits = [
            split
            for _, group in groups
            for split in _combine_slices(group, sizes, extra_bytes, least_numbers, stable_inputs)
        ]
        if len(splits) > SPLITS_LIMIT:
            if not keeps_apart:
                raise _too_many(len(splits), sizes)
            option = "task_per_file" if task_per_file else "combine_files=False"
            raise _too_many_files(len(splits), option)
        return splits or [Split(())]

    if sizes.input_bytes is None:
        return divide(sizes)
    if prefers_small:
        with contextlib.suppress(_TooManySplits):
            return divide(sizes)
    return divide(sizes._replace(split_bytes=max_split_bytes(sizes.input_bytes), is_growing=True))


def find(
    kind: Files, spec: InputSpec, store: Store, split_bytes: int | None, task_per_file: bool
) -> list[InputFile]:
    """List an input's files, before any partition filter. The options are as in `plan`."""
    uncut_bytes = 1 << 62 if task_per_file else split_bytes or SMALL_BYTES
    source = source_for(kind, spec)
    storage = Sources(store, spec.folder)[source]

    def list_once() -> list[InputFile]:
        with naming.rules_of(spec):
            files = lake_tables.find(storage, source, spec, uncut_bytes)
        has_folders = source in ("local", "store", "url") and not uploads.is_list(spec.path)
        if spec.has_old_rules or not has_folders:
            return files
        return with_records(storage, source, spec.path, files)

    files = between_commits(list_once)
    if invalid := next((file.path for file in files if _SURROGATE.search(file.path)), None):
        raise JobError(
            f"the name of the input {invalid!a} is not valid UTF-8, so it can't be sent to a task: "
            "rename it, as with convmv"
        )
    return files


def check(kind: Files, inputs: Sequence[InputSpec], store: Store) -> None:
    """Raise the same errors as `plan` for inputs that are missing or have invalid names."""
    if not inputs:
        raise JobError("a job needs an input: name a file or a folder")
    sources = _sources(store, inputs)
    for spec in inputs:
        formats.reading(spec.format)
        source = source_for(kind, spec)
        try:
            with naming.rules_of(spec):
                next(iter(sources[source].find(spec.path, 1)), None)
        except InputMissing:
            if lake_tables.empty_table(sources[source], source, spec.path) is None:
                raise


def _sources(store: Store, inputs: Sequence[InputSpec]) -> Sources:
    # Each input's base folder is either "" or the job's one folder, so `max` finds the latter.
    return Sources(store, max(spec.folder for spec in inputs))


def _check_sizes(split_bytes: int, least_split_bytes: int) -> Sizes:
    if split_bytes < 1:
        raise JobError(f"`split_bytes` must be at least 1, not {split_bytes}")
    if not 0 <= least_split_bytes <= split_bytes:
        raise JobError(
            f"`least_split_bytes` must be from 0 to `split_bytes` ({split_bytes:,}), "
            f"not {least_split_bytes}"
        )
    return Sizes(split_bytes, least_split_bytes)


def _extra_bytes(files: Iterable[_Found], min_file_bytes: int) -> dict[int, int]:
    """Return for each input what its files must gain to have `min_file_bytes` on average."""
    extra_bytes = {}
    for index, of_input in itertools.groupby(files, lambda chosen: chosen.input):
        size_bytes = [chosen.file.size_bytes for chosen in of_input]
        extra_bytes[index] = max(0, min_file_bytes - sum(size_bytes) // len(size_bytes))
    return extra_bytes


def _too_many_files(count: int, option: str) -> JobError:
    return _TooManySplits(
        f"{option} would give this input {count:,} map tasks, one for each file, and "
        f"{SPLITS_LIMIT:,} is the limit; leave it out, and small files are combined"
    )


def _too_many(count: int, sizes: Sizes) -> JobError:
    return _TooManySplits(
        f"splits of {sizes.split_bytes:,} bytes would give this input {count:,} map tasks, and "
        f"{SPLITS_LIMIT:,} is the limit; choose a larger split_bytes"
    )


def _choose_files(
    kind: Files,
    inputs: Sequence[InputSpec],
    listings: Iterable[Sequence[InputFile]],
    in_partitions: Sequence[list[hive.PartitionedFile]],
    keeps_apart: bool,
) -> Iterator[_Found]:
    """Yield the files of all inputs, each once per format and mapper.

    The files that decide the types of partition columns are added to `in_partitions`, by input
    index. They include the files that a partition filter excludes.
    """
    seen: set[tuple[str, str, str, int]] = set()
    names: Counter[str] = Counter()
    for index, (spec, files) in enumerate(zip(inputs, map(files_to_read, inputs, listings))):
        source = source_for(kind, spec)
        if source == "scan" and not spec.has_old_rules and _is_scanned_anyway(spec, inputs):
            continue
        input_format = formats.reading("text" if source == "scan" else spec.format)
        offset = 0
        mix = MixCheck(spec)
        is_chosen = hive.chooser(spec.partitions, partitioned(spec, files))
        check_named_outputs(spec, files, is_chosen)
        for number, file in enumerate(files):
            if file.stand_in and not spec.format.startswith(("parquet", "auto")):
                continue
            if not (file.stand_in or is_chosen(file.path)):
                if (alias := file.chosen_alias(is_chosen)) is None:
                    in_partitions[index].extend(partitioned(spec, [file]))
                    continue
                file = alias
            if file.name and file.size_bytes and not file.stand_in:
                mix.add(file.path)
            read_format = input_format.of_file(file.path)
            is_divided = read_format.divides(file.size_bytes)
            place = (file.real_path, "local") if file.real_path else (file.path, source)
            identity = (*place, spec.format, spec.mapper)
            if identity in seen:
                continue
            seen.add(identity)
            # Files with the same name are told apart by a counter. The input's index would
            # not do, because it changes when another input is added.
            plain = file_name(file.path)
            name = portion_id(file.name) or file.name or plain.rpartition("/")[2]
            names[name] += 1
            name = f"{name} {names[name]}"
            in_ranges = file.in_ranges and not (
                codec_of(plain) or archive_of(plain) or file.stand_in
            )
            splittable = source in NUMBERED or (read_format.splittable and in_ranges)
            is_divided = is_divided and in_ranges
            if source != "scan" and (file.size_bytes or keeps_apart or not splittable):
                in_partitions[index].extend(partitioned(spec, [file]))
            yield _Found(file, name, source, index, splittable, is_divided, number, offset)
            offset += file.size_bytes


def _is_scanned_anyway(scan: InputSpec, inputs: Sequence[InputSpec]) -> bool:
    paths = (other.path for other in inputs if other.mapper == scan.mapper)
    return any(is_within_scan(scan.path, path) for path in paths)


def _cut_file(
    chosen: _Found, sizes: Sizes | None, keeps_empty: bool, is_stable: bool
) -> Iterable[tuple[int, int]]:
    """Return the start and stop of each slice of a file. Without `sizes` it is not cut."""
    size_bytes = chosen.file.size_bytes
    if chosen.source in NUMBERED and size_bytes:
        return ((extent.start, extent.stop) for extent in chosen.file.extents)
    if not size_bytes:  # in a format that reads whole files, an empty one may be a record
        return [(0, 0)] if keeps_empty or not chosen.splittable else []
    if sizes is None or not (chosen.splittable or chosen.is_divided):
        return [(0, size_bytes)]
    if size_bytes // sizes.split_bytes > SPLITS_LIMIT:
        raise _too_many(size_bytes // sizes.split_bytes, sizes)
    if is_stable:
        return cut_stably(chosen.number, chosen.offset, size_bytes, sizes)
    return cut(chosen.name, size_bytes, sizes)


def _make_slice(chosen: _Found, start: int, stop: int, spec: InputSpec) -> Slice:
    file = chosen.file
    is_named = spec.format == formats.FILES
    nodes, local_share = file.nodes_between(start, stop)
    return Slice(
        file.path,
        start,
        stop,
        starts_record=start == 0,
        nodes=nodes,
        local_share=local_share,
        version=file.version,
        source=chosen.source,
        input=chosen.input,
        splittable=chosen.splittable,
        file_bytes=file.size_bytes if chosen.is_divided else 0,
        missing=file.missing,
        in_ranges=file.in_ranges,
        is_output=file.is_output,
        delta_columns=file.delta_columns,
        stand_in=file.stand_in,
        name=(file.name or file_name(file.path).rpartition("/")[2]) if is_named else "",
        local_path="" if spec.local_root is None else spec.local_root + file.name,
    )


def _combine_slices(
    named: Iterable[tuple[str, Slice]],
    sizes: Sizes,
    extra_bytes: Mapping[int, int],
    least_numbers: int,
    stable_inputs: Collection[int],
) -> Iterator[Split]:
    """Group adjacent slices of one input, given as (file name, slice) pairs, into splits."""
    names, slices = zip(*named, strict=True)
    is_stable = slices[0].input in stable_inputs
    if slices[0].source == "range":
        count = max(1, -(-least_numbers // max(1, slices[0].stop - slices[0].start)))
        groups = [range(at, at + count) for at in range(0, len(slices), count)]
    elif slices[0].source == "scan" or (is_stable and not portion_id(slices[0].path)):
        groups = [range(at, at + 1) for at in range(len(slices))]
    else:
        ranks = [rank_of(name, part.start) for name, part in zip(names, slices)]
        choose = combine_stably if is_stable else combine
        extra = extra_bytes.get(slices[0].input, 0)
        weights = [part.size_bytes + (0 if part.start else extra) for part in slices]
        groups = choose(weights, ranks, sizes)
    for group in groups:
        name = names[group.start] and f"{names[group.start]} {slices[group.start].start}"
        yield Split(slices[group.start : group.stop], name=name)
