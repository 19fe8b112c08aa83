"""The inputs of a job, and the slices of files that its map tasks read.

Plain data that is sent between processes. Formats and sources both import this module.
"""

import zlib
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from typing import Literal, Protocol

import msgspec

Source = Literal["store", "local", "url", "key", "range", "scan"]
"""The kind of a slice: a part of a file in the store, of a local file or of an fsspec URL, a plain
key of the store, a range of numbers, or a partition of the store's ring."""
NUMBERED: tuple[Source, ...] = ("range", "scan")
"""The sources whose slice positions are not byte offsets. They are read without a format."""

Missing = tuple[int, int]
"""The start and stop of the bytes that were left out when a local file was uploaded."""
COMPLETE: Missing = (0, 0)

Partitions = tuple[tuple[str, tuple[str, ...]], ...]
"""A filter on partition folders: pairs of a column and the folders to read, like year=2024."""

NEARLY = 0.8
"""A node must hold this fraction of the bytes that the best node holds to be local to a split."""


class InputSpec(msgspec.Struct, frozen=True):
    """One input of a job, as the user specified it.

    `path` names a file, a folder or a glob; `mapreduce.data.locations` has the other forms.
    `mapper` is an index into the mappers of the job.
    """

    path: str
    format: str = "text"
    mapper: int = 0
    is_copy: bool = False
    """True for a temporary copy, as of a pipe. Reuse then ignores its path and uses its content."""
    partitions: Partitions = ()
    folder: str = ""
    """If set, `path` is local even on a cluster, and relative to this folder of a shared disk."""
    has_old_rules: bool = False
    """True if the job was stored before plan version 5, whose rules for inputs then don't apply.

    `ExecutionPlan` sets this field and the next.
    """
    predates_version_6: bool = False
    local_root: str | None = None
    """For an upload, the part of its files' local paths that precedes `InputFile.name`."""


class Slice(msgspec.Struct, frozen=True, array_like=True):
    """The bytes from `start` up to `stop` of one input file.

    `nodes` are the store nodes that hold most of those bytes. For the source "range", the
    slice is the numbers from `start` up to `stop`. For "scan", it is ring partition `start`.

    A record belongs to the slice in which it begins. `starts_record` is False if the slice may
    begin inside a line, which then belongs to the slice before; it applies to formats with lines
    only. `version` shows whether the file was replaced after planning.

    A compressed file is one slice; `stop` is its compressed size. A `Reader` decompresses it.
    """

    path: str
    start: int
    stop: int
    starts_record: bool = True
    nodes: tuple[str, ...] = ()
    version: str = ""
    source: Source = "store"
    input: int = 0
    """An index into the job's inputs, which determines the format and the mapper."""
    splittable: bool = True
    """False if the file can only be read from beginning to end."""
    file_bytes: int = 0
    """The size of the whole file, set only if `ReadFormat.divides` shares it among tasks.

    The format then finds the slice's records itself, for example by an index. `splittable` is
    False for such files, because reading can't start at an arbitrary byte.
    """
    hive_columns: tuple[tuple[str, str], ...] = ()
    """The name and type of each partition column in the path; see `formats.hive`."""
    missing: Missing = COMPLETE
    """The byte range that an upload skipped. Positions still refer to the complete file."""
    in_ranges: bool = False
    """True if the source supports reading the file from any offset."""
    is_output: bool = False
    """True if the file is a job's CSV or TSV output; see `inputs.own_outputs`."""
    unused: str = ""
    """Keeps the later fields at the positions that they have in the splits of earlier releases."""
    widened_columns: tuple[str, ...] = ()
    """The `hive_columns` that are strings only because of the inputs of other mappers."""
    delta_columns: tuple[str, ...] | None = None
    """For a file of a Delta table, the table's columns whose names begin with an underscore.

    Any other such column in the file is internal to Delta, and is hidden.
    """
    name: str = ""
    """The record key of a file read with the format "files", which does not decompress it."""
    stand_in: bytes = b""
    """The content of an empty Parquet file to read instead of `path`, if set.

    It supplies the schema of a Delta table that has no data files. `path` is then the last
    file of the table's log.
    """
    recorded_columns: tuple[str, ...] = ()
    """The `hive_columns` whose types were recorded by the job that wrote them."""
    is_literal: bool = False
    """True for a job stored with a plan version below 5, which takes a file literally.

    Such a job keeps empty CSV rows, trusts the header, decodes escapes without being told to, and
    reads all versions of an archive's member.
    """
    local_share: float = 1.0
    """The fraction of the bytes that each of the `nodes` holds at least."""
    predates_version_6: bool = False
    """True for a job stored with a plan version below 6. The task sets this field."""
    local_path: str = ""
    """For an uploaded file, the path by which the program named the original."""

    @property
    def visible_path(self) -> str:
        """The path that user code sees, which is the same on every runner."""
        return self.local_path or self.path

    def shows(self, column: str) -> bool:
        """Return whether a column is visible to users, rather than internal to Delta."""
        own = self.delta_columns
        return own is None or not column.startswith("_") or column in own

    @property
    def size_bytes(self) -> int:
        return 0 if self.source in NUMBERED else self.stop - self.start


class Split(msgspec.Struct, frozen=True, array_like=True):
    """The input of one map task: a part of one large file, or several small files of one input."""

    slices: tuple[Slice, ...]
    share: float = 0.0
    """For a sampled split, the fraction of the whole input that it represents, up to 1."""
    name: str = ""
    """A name made from where the split begins, which seeds the task's random numbers.

    It is unique in the step, and omits the input's folder so that moving the input does not
    change it. It is "" if the step names only one file, and in older plans. The task's number
    is then used instead.
    """
    is_sparse: bool = False
    """For a sampled split, True if the task first tries a sample from fewer byte ranges."""
    content: str = ""
    """A digest of the files, if an earlier step wrote them. It seeds the random numbers too."""

    @property
    def size_bytes(self) -> int:
        return sum(part.size_bytes for part in self.slices)

    @property
    def summary(self) -> str:
        """What tells the split's data from other data, as far as that is known without reading."""
        return self.content or str(self.size_bytes)

    @property
    def is_scan(self) -> bool:
        """True if the split reads live store keys, so attempts may see different records."""
        return bool(self.slices) and self.slices[0].source == "scan"

    @property
    def nodes(self) -> tuple[str, ...]:
        """The store nodes that are local to the split, best first."""
        if len(self.slices) == 1:
            return self.slices[0].nodes
        held: dict[str, float] = defaultdict(float)
        for part in self.slices:
            for node in part.nodes:
                held[node] += part.size_bytes * part.local_share
        return local_nodes(held, self.size_bytes)


def summary_of_splits(splits: Iterable[Split]) -> int:
    """Return a checksum of the summaries of all splits of a step."""
    return zlib.crc32(" ".join(split.summary for split in splits).encode())


def local_nodes(held: Mapping[str, float], size_bytes: int) -> tuple[str, ...]:
    """Return the nodes that hold most of `size_bytes`, and nearly as much as any other node.

    >>> local_nodes(dict(a=9, b=10, c=6), 10), local_nodes(dict(a=4, b=3, c=3), 10)
    (('b', 'a'), ())
    """
    enough = NEARLY * max(held.values(), default=0)
    local = (node for node, size in held.items() if size >= enough and 2 * size > size_bytes)
    return tuple(sorted(local, key=lambda node: -held[node]))


class Reader(Protocol):
    """Reads ranges of input files."""

    def read(self, part: Slice, start: int, stop: int) -> Iterator[bytes]:
        """Yield the file's bytes from `start` up to `stop`, in blocks of about 1 MiB.

        The range may extend beyond the slice on either side, and is clipped at the file's end.

        A file that can only be read from its beginning, such as a compressed file, is returned
        completely for `start` 0, whatever `stop` is. For any other `start` there are no bytes.
        """
