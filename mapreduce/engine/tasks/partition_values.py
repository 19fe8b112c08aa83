"""Warns of partition columns that look like booleans or integers, but are read as strings."""

from collections.abc import Iterator, Sequence

from mapreduce.data.formats import hive
from mapreduce.data.slices import Slice
from mapreduce.engine.usercode.calling import OwnMethod


def warnings(slices: Sequence[Slice], mapper: OwnMethod) -> Iterator[str]:
    """Yield a warning for each boolean or integer partition column left as strings."""

    def is_seen(name: str) -> bool:
        is_read = mapper.wanted.includes(name)
        return is_read and name not in mapper.converted

    false_strings = {
        name: value
        for part in slices
        if part.hive_columns
        for name, (value, _) in hive.values(part).items()
        if value in ("false", "False") and is_seen(name)
    }
    for name, value in false_strings.items():
        yield (
            f"the partition column {name!r} is read as strings, and the string {value!r} is true "
            f"in a condition: pass types={{{name!r}: bool}} to `read`, or use str to keep the "
            "strings"
        )
    for name in filter(is_seen, sorted({col for part in slices for col in part.widened_columns})):
        yield (
            f"the partition column {name!r} has integers in one input and strings in another, so "
            f"all are read as strings here: pass types={{{name!r}: str}}, or int, to each `read`"
        )
