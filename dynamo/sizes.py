"""Parses and formats byte sizes for cluster.ini, job options and messages.

    size = number [" "] [("K" / "M" / "G" / "T" / "P") ["B" / "iB" / "i"]]

Case does not matter. GB is 10**9 and GiB is 2**30. So is G alone, as for Slurm, Docker and Java.
"""

import re

_PREFIXES = "KMGTP"
_SIZE = re.compile(rf"([0-9]{{1,18}}(?:\.[0-9]+)?) ?(?:([{_PREFIXES}])(IB|B|I|))?")


def parse(text: str, *, letter_base: int = 1024) -> int:
    """Parse a size such as "4GiB" into bytes, or raise ValueError.

    `letter_base` is the base of one-letter units such as "G".

    >>> parse("1.5GiB"), parse("500 MB"), parse("2g"), parse("2g", letter_base=1000), parse("12")
    (1610612736, 500000000, 2147483648, 2000000000, 12)
    """
    match = _SIZE.fullmatch(text.strip().upper())
    if not match:
        raise ValueError(f"{text!r} is not a size, such as 4GiB or 500MB")
    number, prefix, ending = match.groups("")
    base = {"": letter_base, "B": 1000}.get(ending, 1024)
    return int(float(number) * base ** (_PREFIXES.index(prefix) + 1 if prefix else 0))


def shown(size_bytes: float) -> str:
    """Format a measured size for tables and progress bars.

    >>> shown(812), shown(16 << 20), shown(3 << 50)
    ('812 B', '16.0 MiB', '3072.0 TiB')
    """
    for unit in ("B", "KiB", "MiB", "GiB"):
        if size_bytes < 1024:
            return f"{size_bytes:.0f} B" if unit == "B" else f"{size_bytes:.1f} {unit}"
        size_bytes /= 1024
    return f"{size_bytes:.1f} TiB"


def as_setting(size_bytes: int) -> str:
    """Format an amount of memory as a user would write it in a setting.

    >>> as_setting(3 << 29), as_setting(500 << 20)
    ('1.5 GiB', '500 MiB')
    """
    unit, name = (1 << 30, "GiB") if size_bytes >= 1 << 30 else (1 << 20, "MiB")
    return f"{round(size_bytes / unit, 2):g} {name}"


def in_mib(size_bytes: float, decimals: int = 0) -> str:
    """Format a size in MiB, for messages about settings such as `memory_mb`.

    >>> in_mib(2 << 30), in_mib(3 << 19, decimals=1)
    ('2,048 MiB', '1.5 MiB')
    """
    return f"{size_bytes / (1 << 20):,.{decimals}f} MiB"
