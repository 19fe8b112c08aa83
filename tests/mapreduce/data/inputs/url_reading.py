"""Plan and read a URL input as a job does."""

from dynamo.store import MemoryStore
from mapreduce.data import inputs
from mapreduce.data.inputs import InputSpec


def plan(url: str, split_bytes: int = 1 << 20) -> list[inputs.Split]:
    return inputs.plan("local", [InputSpec(url)], MemoryStore(), split_bytes=split_bytes)


def content(url: str) -> bytes:
    """Return the bytes that a job reads from `url`."""
    [split] = plan(url)
    reader = inputs.open_reader(MemoryStore())
    reader.prepare(split.slices)
    return b"".join(b"".join(reader.read(part, 0, part.stop)) for part in split.slices)
