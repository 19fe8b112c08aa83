"""Recognizes files that are not text, so that an error can say what they are.

File signatures are checked only after decoding has failed, because some signatures are
ordinary letters with which a text file could begin.
"""

from mapreduce.errors import BadRecord

_AS_BYTES = (
    "read each such file as one record with the format whole:bytes=yes, or leave it out of the "
    "input"
)
_KINDS = {
    "a PNG picture": (b"\x89PNG\r",),
    "a JPEG picture": (b"\xff\xd8\xff",),
    "a GIF picture": (b"GIF87a", b"GIF89a"),
    "a TIFF picture": (b"II*\0", b"MM\0*"),
    "a PDF document": (b"%PDF-",),
    "a numpy array": (b"\x93NUMPY",),
    "a pickle": (b"\x80\x02", b"\x80\x03", b"\x80\x04\x95", b"\x80\x05\x95"),
    "an HDF5 file": (b"\x89HDF\r",),
    "an SQLite database": (b"SQLite format 3\0",),
    "a program": (b"\x7fELF",),
}
_TABLES = {
    "an Arrow (Feather) file": (b"ARROW1\0", b"FEA1\0"),
    "an Arrow stream": (b"\xff\xff\xff\xff",),
    "an Avro file": (b"Obj\x01",),
    "an ORC file": (b"ORC\n", b"ORC\0"),
    "an Excel or other Office file": (b"\xd0\xcf\x11\xe0",),
}
_SAMPLE_BYTES = 256


def is_binary(beginning: bytes) -> bool:
    """Return whether a file begins with the signature of a known binary format."""
    return bool(_kind(beginning))


def refusal(place: str, data: bytes, *, is_beginning: bool) -> BadRecord | None:
    """Return an error that explains what kind of file the undecodable `data` comes from.

    Returns None if the data may be text in a single-byte encoding. `is_beginning` is True if
    `data` is the start of the file.
    """
    if is_beginning and (kind := _kind(data)):
        convert = "save it as Parquet or CSV, " if kind in _TABLES else ""
        return BadRecord(f"{place}: the file is not text but {kind}: {convert}{_AS_BYTES}")
    if is_beginning and (encoding := _utf16_of(data)):
        return _is_utf16(place, encoding)
    if b"\0" in data:
        return BadRecord(
            f"{place}: not text but binary data, with zero bytes: {_AS_BYTES}; for damaged text "
            "use the option errors=replace"
        )
    return None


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


def _kind(beginning: bytes) -> str:
    known = (_KINDS | _TABLES).items()
    return next((kind for kind, magic in known if beginning.startswith(magic)), "")
