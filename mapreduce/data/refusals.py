"""Recognizes a lack of permission among the errors of storage libraries."""


def is_refusal(error: BaseException | None) -> bool:
    """Return whether an error was caused by a lack of permission."""
    while error is not None:
        if isinstance(error, PermissionError) or getattr(error, "status", None) in (401, 403):
            return True
        error = error.__cause__
    return False
