"""Sends the `Items` among a job's inputs as side files, and reads them in map tasks.

So they are uploaded, verified and deleted like other side files. Their paths are those of
`mapreduce.data.inputs.numbers`: a task gets a range of indexes.
"""

import contextlib
import functools
import io
import zlib
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from typing import BinaryIO

from mapreduce.api import Input, Items, Step, inputs_in
from mapreduce.api.items import seek_block
from mapreduce.data.formats import Batch, ReadFormat, TableBatch
from mapreduce.data.inputs import numbers
from mapreduce.data.slices import Reader, Slice
from mapreduce.engine.plan.specs import ITEMS_FILE, SideFile
from mapreduce.engine.usercode.shipping import item_index
from mapreduce.engine.usercode.shipping.sidefiles import SideFiles
from mapreduce.engine.usercode.shipping.staged_items import StagedItems
from mapreduce.moved_names import Unpickler

_READ_BYTES = 1 << 20


def paths_of(steps: Sequence[Step], job_inputs: Sequence[Input]) -> dict[Items, str]:
    """Assign an input path to each `Items` object that a job reads.

    Objects with equal content get distinct paths, because a step reads each path only once.
    """
    inputs = [*(source for step in steps for source in inputs_in(step.inputs)), *job_inputs]
    equals: Counter[str] = Counter()
    paths = {}
    for items in dict.fromkeys(i.path for i in inputs if isinstance(i.path, Items)):
        equals[items._digest] += 1
        paths[items] = numbers.path_of(items, equals[items._digest])
    return paths


def side_files(all_items: Iterable[Items]) -> Iterator[SideFile]:
    """Yield one side file for each distinct content."""
    for digest, items in {items._digest: items for items in all_items}.items():
        if isinstance(items, StagedItems):
            yield SideFile(name=ITEMS_FILE + digest, path=str(items.path))
        else:
            yield SideFile(name=ITEMS_FILE + digest, path="", content=items._content)


class ReadItems(ReadFormat):
    """Returns the items of a slice as records."""

    def __init__(self, side_files: SideFiles) -> None:
        self._side_files = side_files

    def read(self, part: Slice, reader: Reader) -> Iterator[Batch]:
        with self._block_of(part) as (file, _):
            items = Unpickler(file).load()
        yield Batch(items, functools.partial(range, part.start, part.stop))

    def checksum(self, part: Slice) -> int:
        """Return a checksum of a slice's pickled items."""
        checksum = 0
        with self._block_of(part) as (file, left):
            while left and (data := file.read(min(left, _READ_BYTES))):
                checksum = zlib.crc32(data, checksum)
                left -= len(data)
        return checksum

    @contextlib.contextmanager
    def _block_of(self, part: Slice) -> Iterator[tuple[BinaryIO, int]]:
        """Yield a file that is positioned at a slice's block, and the block's size.

        If the side file has an index, only this block is fetched.
        """
        sent = self._side_files
        name = ITEMS_FILE + part.version
        count, each, _ = numbers.parsed(part.path)
        number = part.start // each
        if name + item_index.SUFFIX not in sent:
            with sent.find(name).open("rb") as file:
                if (number + 1) * each < count:
                    seek_block(file, number + 1)
                else:
                    file.seek(0, io.SEEK_END)
                stop = file.tell()
                seek_block(file, number)
                yield file, stop - file.tell()
            return
        start, stop, digest = item_index.find_block(sent.find(name + item_index.SUFFIX), number)
        with sent.find_range(name, start, stop).open("rb") as file:
            if item_index.range_digest(file, start, stop) != digest:
                raise sent.replaced_error(name)
            file.seek(start)
            yield file, stop - start

    def read_tables(self, part: Slice, reader: Reader) -> Iterator[TableBatch]:
        """Yield the slice's records as tables with the columns `key` and `value`."""
        from mapreduce.data.formats.arrow import table_frames  # it needs pyarrow

        for batch in self.read(part, reader):
            yield table_frames.as_table(list(batch.pairs), f"item {part.start}")
