"""Options about fields that several formats share: the separator and the number of key fields."""

import functools

NAMES = {
    "comma": ",",
    "semicolon": ";",
    "tab": "\t",
    "pipe": "|",
    "space": " ",
    "colon": ":",
}


def separator(option: str) -> str:
    """Return the separator for an option, which is either a name or the literal characters.

    Raises ValueError if the separator is empty or contains a line break.

    >>> separator("semicolon"), separator(" - ")
    (';', ' - ')
    """
    text = NAMES.get(option, option)
    if not text or "\n" in text or "\r" in text:
        raise ValueError(
            f"{option!r} can't separate fields; give characters, or one of {', '.join(NAMES)}"
        )
    return text


def delimiter_name(delimiter: str) -> str:
    """Return how a delimiter is spelled in format options.

    >>> delimiter_name(";"), delimiter_name("~")
    ('semicolon', '~')
    """
    return next((name for name, text in NAMES.items() if text == delimiter), delimiter)


def check_key_fields(count: int) -> None:
    """Raise ValueError unless `count` is at least 1."""
    if count < 1:
        raise ValueError(f"`key_fields` must select at least 1 field, not {count}")


def alternates(block: bytes, separator: bytes) -> bool:
    """Return whether every line in `block` contains exactly one separator."""
    marks = block.translate(None, _all_but(separator + b"\n"))
    return marks == (separator + b"\n") * (len(marks) // 2)


@functools.cache
def _all_but(kept: bytes) -> bytes:
    return bytes(set(range(256)) - set(kept))
