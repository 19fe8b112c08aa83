"""The inputs of a job, and the slices of files that its map tasks read.

Plain data that is sent between processes. Formats and sources both import this module.
"""

from collections import Counter
from collections.abc import Iterator
from typing import Literal, Protocol

import msgspec

Source = Literal["store", "local", "url", "key", "range", "scan"]
"""The kind of a slice: a part of a file in the store, of a local file or of an fsspec URL, a plain
key of the store, a range of numbers, or a partition of the store's ring."""
NUMBERED: tuple[Source, ...] = ("range", "scan")
"""Their positions are not bytes, and no format applies to them."""

Missing = tuple[int, int]
"""The start and stop of the bytes that were left out when a local file was uploaded."""
COMPLETE: Missing = (0, 0)

Partitions = tuple[tuple[str, tuple[str, ...]], ...]
"""For some partition columns, the name and the folders to read, such as year=2024."""

NEARLY = 0.8
"""A node with this fraction of the best node's bytes is as good a place for a task."""


class InputSpec(msgspec.Struct, frozen=True):
    """One input of a job, as the user specified it.

    `path` names a file, a folder or a glob; `mapreduce.data.locations` has the other forms.
    `mapper` is an index into the mappers of the job.
    """

    path: str
    format: str = "text"
    mapper: int = 0
    is_copy: bool = False
    """True if the path was made for this run, as for a pipe: for reuse only the content counts."""
    partitions: Partitions = ()
    folder: str = ""
    """If set, `path` is local even on a cluster, and relative to this folder of a shared disk."""


class Slice(msgspec.Struct, frozen=True, array_like=True):
    """The bytes from `start` up to `stop` of one input file, most of them on the nodes `nodes`.
    For a range of numbers, the numbers from `start` up to `stop`; for a scan, partition `start`.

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
    """The size of the file, if its format finds the records of a slice in its own way, as by an
    index.
    `splittable` is False for these files, too, because they can't be read from just any place."""
    hive_columns: tuple[tuple[str, str], ...] = ()
    """The name and type of each partition column in the path
    (`mapreduce.data.formats.hive`)."""
    missing: Missing = COMPLETE
    """Positions are those of the whole file, also after these bytes."""
    in_ranges: bool = False
    """True if its source can begin to read it at any place."""
    is_output: bool = False
    """True if a job has written it as CSV or TSV (`mapreduce.data.inputs.own_outputs`)."""
    table_format: str = ""
    """Iceberg or Hudi, if the file may be from an old version of such a table
    (`mapreduce.data.inputs.lake_tables`)."""
    widened_columns: tuple[str, ...] = ()
    """The `hive_columns` that are strings only because of the step's other inputs."""
    delta_columns: tuple[str, ...] | None = None
    """For a file of a Delta table, the table's columns that begin with _. Other columns with such
    names are internal."""
    name: str = ""
    """Only for the format "files": the key of its record. Such a file is not decompressed."""
    stand_in: bytes = b""
    """A Parquet file without rows, which is read in the place of this file. It has the columns of a
    Delta table without data files, and `path` is the last file of that table's log."""

    def shows(self, column: str) -> bool:
        """False for a column of the file that is not one of its table."""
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
    """Where the split begins, without the input's folder: unique in its step, and the same wherever
    the input is. The task's random numbers follow from it. It is "" if the step names just one
    file, and in older plans: then the task's number takes its place."""

    @property
    def size_bytes(self) -> int:
        return sum(part.size_bytes for part in self.slices)

    @property
    def is_scan(self) -> bool:
        """True if it reads live keys, so that each attempt may get other records."""
        return bool(self.slices) and self.slices[0].source == "scan"

    @property
    def nodes(self) -> tuple[str, ...]:
        """The store nodes that have most of the split, or nearly as much; the best first."""
        if len(self.slices) == 1:
            return self.slices[0].nodes
        held: Counter[str] = Counter()
        for part in self.slices:
            for node in part.nodes:
                held[node] += part.size_bytes
        most = max(held.values(), default=0)
        return tuple(node for node, size in held.most_common() if size >= NEARLY * most)


class Reader(Protocol):
    """Reads ranges of input files."""

    def read(self, part: Slice, start: int, stop: int) -> Iterator[bytes]:
        """The bytes from `start` up to `stop`, or up to the file's end, in blocks of about 1 MiB.
        The range may begin before the slice and end after it.

        A file that can only be read from its beginning, such as a compressed file, is returned
        completely for `start` 0, whatever `stop` is. For any other `start` there are no bytes.
        """
