"""Formatting of durations for users."""


def duration(seconds: float | None) -> str:
    """Format a number of seconds for display, or return "-" for None.

    Examples:
        >>> duration(0.123), duration(75), duration(None)
        ('0.12 s', '1 min 15 s', '-')
    """
    if seconds is None:
        return "-"
    if seconds < 60:
        return f"{seconds:.2f} s"
    return f"{int(seconds) // 60} min {int(seconds) % 60} s"
