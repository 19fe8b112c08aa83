"""The format "raw": the concatenated values, without separators.

    written:  values, which must be bytes; keys are left out.

This allows output in any other file format: the reducer produces its bytes.
"""

from dataclasses import dataclass

from mapreduce.api import Pair
from mapreduce.data.formats.contract import BlockFormat, ReadFormat, shown
from mapreduce.errors import BadRecord, JobError


@dataclass(frozen=True, kw_only=True)
class WriteRaw(BlockFormat):
    """Writes the values, which must be bytes, without keys or separators."""

    def write(self, pairs: list[Pair]) -> bytes:
        try:
            return b"".join([value for _, value in pairs])
        except TypeError:
            pair = next(p for p in pairs if not isinstance(p[1], bytes | bytearray | memoryview))
            raise BadRecord(
                f"the value of the pair {shown(pair)} is not bytes, which the format raw writes: "
                "encode it, as in value.encode(), or write the format text"
            ) from None

    def reads_back(self) -> ReadFormat:
        raise JobError(
            "output in the format raw has no records to read back: read the files of the output "
            "folder, or write the format pickle"
        )
