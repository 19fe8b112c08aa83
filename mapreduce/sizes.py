"""Sizes of memory as people write them."""

import re

from mapreduce.errors import JobError

_SIZE = re.compile(r"(\d+(?:\.\d+)?) ?(?:([KMGT])(iB|B|i|))?", re.IGNORECASE)
_LEAST = 1 << 20


def memory_bytes(size: int | float | str) -> int:
    """A number of bytes, or a text with a unit. GB is 10**9 bytes; GiB and G are 2**30.

    >>> memory_bytes("1.5GiB"), memory_bytes("500 MB"), memory_bytes("2g"), memory_bytes(4e9)
    (1610612736, 500000000, 2147483648, 4000000000)
    """
    if found := _SIZE.fullmatch(str(size).strip()):
        number, prefix, ending = found.groups("")
        base = 1000 if ending.upper() == "B" else 1024
        count = int(float(number) * base ** " KMGT".index(prefix.upper() or " "))
        if not 0 < count < _LEAST:  # else the unit was forgotten
            return count
    raise JobError(f"memory must be a size such as 4GiB or 500MB, at least 1 MiB, not {size!r}")


def shown(size_bytes: int) -> str:
    """
    >>> shown(3 << 29), shown(500 << 20)
    ('1.5 GiB', '500 MiB')
    """
    unit, name = (1 << 30, "GiB") if size_bytes >= 1 << 30 else (1 << 20, "MiB")
    return f"{round(size_bytes / unit, 2):g} {name}"
