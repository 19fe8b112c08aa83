"""Prepares the records of a scan for a program, which reads bytes instead of objects."""

from collections.abc import Iterable, Iterator

from mapreduce.api import Pair
from mapreduce.data.formats import Batch
from mapreduce.errors import JobError


def one_per_sibling(batches: Iterable[Batch]) -> Iterator[Batch]:
    """Replace each record with a tuple of values by a record for each value."""
    for batch in batches:
        records = [
            (key, value)
            for key, values in batch.pairs
            for value in (values if isinstance(values, tuple) else (values,))
        ]
        yield Batch(records)


def as_lines(batches: Iterable[Batch], separator: bytes) -> Iterator[Batch]:
    """Yield records that fit on one line each, or raise `JobError`."""
    for batch in batches:
        yield Batch([_as_line(key, value, separator) for key, value in batch.pairs])


def _as_line(key: str, value: bytes, separator: bytes) -> Pair:
    """Return a record's fields, without a final newline.

    >>> _as_line("cart:ann", b"tea\\n", b"\\t")
    (b'cart:ann', b'tea')
    """
    encoded = key.encode()
    value = value.removesuffix(b"\n")
    if b"\n" in value or b"\n" in encoded or separator in encoded:
        raise JobError(
            f"the key {key!r} and its value don't fit on one line of a program's input, because "
            f"they contain a newline, or the key contains the separator {separator.decode()!r}: "
            "use a Python mapper, or --input-format whole to run the program on each value"
        )
    return encoded, value
