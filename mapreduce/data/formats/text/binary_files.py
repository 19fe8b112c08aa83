"""Recognizes binary files and unmarked UTF-16 by their zero bytes, for errors with a remedy."""

from collections.abc import Sequence

from mapreduce.errors import BadRecord

_SAMPLE_BYTES = 256
_NOT_TEXT = {"\0", "\ufffd"}


def is_binary(lines: Sequence[str]) -> bool:
    """Return whether a file's first lines, decoded with errors=replace, are binary data.

    The first line must be affected, because a text file may have a damaged line later.
    """
    return bool(lines and _NOT_TEXT & set(lines[0])) and set("".join(lines)) >= _NOT_TEXT


def refusal(place: str, data: bytes, *, is_beginning: bool) -> BadRecord:
    """Return the error for `data` that can't be decoded, and contains zero bytes.

    `is_beginning` is True if `data` is the start of the file.
    """
    if is_beginning and (encoding := _utf16_of(data)):
        return _is_utf16(place, encoding)
    return BadRecord(
        f"{place}: not text but binary data, with zero bytes: read each such file as one record "
        "with the format whole:bytes=yes, or leave it out of the input; for damaged text use the "
        "option errors=replace"
    )


def check_not_utf16(path: str, beginning: bytes) -> None:
    """Raise `BadRecord` for UTF-16 without a byte-order mark, which can pass as valid UTF-8."""
    if encoding := _utf16_of(beginning):
        raise _is_utf16(repr(path), encoding)


def _is_utf16(place: str, encoding: str) -> BadRecord:
    return BadRecord(
        f"{place}: the file seems to be in UTF-16, without a byte-order mark: read it with the "
        f"option encoding={encoding}"
    )


def _utf16_of(beginning: bytes) -> str:
    """Return the UTF-16 variant if the bytes look like mostly Latin UTF-16 text, or else "".

    >>> _utf16_of("café".encode("utf-16-be")), _utf16_of(b"caf\\xe9"), _utf16_of(bytes(8))
    ('utf-16-be', '', '')
    """
    even = beginning[:_SAMPLE_BYTES:2]
    odd = beginning[1:_SAMPLE_BYTES:2]
    for encoding, low, high in (("utf-16-le", even, odd), ("utf-16-be", odd, even)):
        if len(high) > 1 and 0 not in low and 2 * high.count(0) > len(high):
            return encoding
    return ""
