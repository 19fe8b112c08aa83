"""Lengths of time as people read them."""


def duration(seconds: float | None) -> str:
    """
    >>> duration(0.123), duration(75), duration(None)
    ('0.12 s', '1 min 15 s', '-')
    """
    if seconds is None:
        return "-"
    if seconds < 60:
        return f"{seconds:.2f} s"
    return f"{int(seconds) // 60} min {int(seconds) % 60} s"
