"""Text encodings: detection by byte-order mark, which ones can be split, and conversion to UTF-8.

A byte-order mark (U+FEFF) at the beginning of a file overrides the encoding that the job sets,
because no text begins with such bytes by chance. In most encodings, such as UTF-8, the byte LF is
always a newline, so files can be split there. Files in other encodings (UTF-16, UTF-32, ISO-2022,
EBCDIC) are read from the beginning and converted to UTF-8.
"""

import codecs
import functools
import itertools
from collections.abc import Callable, Iterable, Iterator

from mapreduce.data.formats.text import binary_files
from mapreduce.errors import BadRecord

UTF8 = "utf-8"
_MARKS = {
    codecs.BOM_UTF8: UTF8,
    codecs.BOM_UTF32_LE: "utf-32-le",  # before UTF-16-LE, whose mark is a prefix of this one
    codecs.BOM_UTF32_BE: "utf-32-be",
    codecs.BOM_UTF16_LE: "utf-16-le",
    codecs.BOM_UTF16_BE: "utf-16-be",
    b"\x84\x31\x95\x33": "gb18030",
}
MARK_BYTES = 4
"""The size of the longest byte-order mark."""
_WITHOUT_MARK = {"utf-8-sig": UTF8, "utf-16": "utf-16-le", "utf-32": "utf-32-le"}
"""Maps encodings that imply a byte-order mark to plain ones, little-endian as on Windows."""


@functools.cache
def canonical_name(name: str) -> str:
    """Return Python's name for a text encoding. Raises ValueError if it is unknown.

    >>> canonical_name("latin1"), canonical_name("UTF8"), canonical_name("utf-16")
    ('iso8859-1', 'utf-8', 'utf-16-le')
    """
    try:
        "a".encode(name)
        codecs.getincrementaldecoder(name)
        canonical = codecs.lookup(name).name
    except (LookupError, UnicodeError, ValueError):
        raise ValueError(
            f"there is no encoding {name!r}; use one of Python's names, such as latin-1, cp1252, "
            "utf-16 or shift-jis"
        ) from None
    return _WITHOUT_MARK.get(canonical, canonical)


def detect_mark(beginning: bytes) -> tuple[str, int]:
    """Return the encoding and length of a file's byte-order mark, or ("", 0) without one.

    >>> detect_mark(b"\\xff\\xfea\\x00"), detect_mark(b"abcd")
    (('utf-16-le', 2), ('', 0))
    """
    return next(
        ((name, len(mark)) for mark, name in _MARKS.items() if beginning.startswith(mark)), ("", 0)
    )


@functools.cache
def has_plain_newlines(encoding: str) -> bool:
    """Return whether the byte LF always means a newline, so that files can be split there.

    >>> [has_plain_newlines(name) for name in ("utf-8", "cp932", "utf-16-le", "cp037")]
    [True, True, False, False]
    """
    if encoding == UTF8:  # saves each new task process the trial below
        return True
    if encoding.startswith(("iso2022", "hz")):  # stateful: earlier bytes change a byte's meaning
        return False
    after_each_byte = (bytes([lead, 10]) for lead in range(256))
    return _has_newline(b"a\n", encoding) and all(
        _has_newline(data, encoding) for data in after_each_byte if _is_text(data, encoding)
    )


def _has_newline(data: bytes, encoding: str) -> bool:
    return _is_text(data, encoding) and data.decode(encoding).endswith("\n")


def _is_text(data: bytes, encoding: str) -> bool:
    try:
        data.decode(encoding)
    except UnicodeError:
        return False
    return True


def as_utf8(
    blocks: Iterable[bytes], encoding: str, errors: str, place: Callable[[int], str]
) -> Iterator[bytes]:
    """Convert a whole file to UTF-8 and remove its byte-order mark.

    Raises `BadRecord` if the data is not in `encoding`. `place` formats a byte offset for
    that error.

    >>> list(as_utf8([b"\\xff\\xfea", b"\\x00"], "utf-16-le", "strict", "byte {}".format))
    [b'a']
    """
    return (text.encode(UTF8, errors) for text in as_text(blocks, encoding, errors, place))


def as_text(
    blocks: Iterable[bytes], encoding: str, errors: str, place: Callable[[int], str]
) -> Iterator[str]:
    """Decode a whole file into non-empty strings. The arguments are those of `as_utf8`."""
    decoder = codecs.getincrementaldecoder(encoding)(errors)
    position = 0
    at_beginning = True
    for data, is_last in itertools.chain(((block, False) for block in blocks), [(b"", True)]):
        undecoded = len(decoder.getstate()[0])
        try:
            text = decoder.decode(data, is_last)
        except UnicodeDecodeError as error:
            start = position - undecoded
            raise not_text(place(start + error.start), encoding, error, start) from None
        position += len(data)
        if at_beginning and text:
            text = text.removeprefix("\ufeff")
            at_beginning = False
        if text:
            yield text


def not_text(
    place: str, encoding: str, error: UnicodeDecodeError, start: int, example: str | None = None
) -> BadRecord:
    """Return the error for undecodable bytes in a block that begins at offset `start`."""
    # In encodings such as UTF-16, zero bytes are normal.
    if has_plain_newlines(encoding) and b"\0" in error.object:
        return binary_files.refusal(place, error.object, is_beginning=start == 0)
    name = "UTF-8" if encoding == UTF8 else encoding
    invalid = error.object[error.start : error.start + 4].hex(" ")
    example = example or "the option encoding=latin-1"
    return BadRecord(
        f"{place}: not {name} ({invalid}); name the file's encoding, as in {example}, or add the "
        "option errors=replace, ignore or surrogateescape; if the file is not text, use the format "
        "whole:bytes=yes"
    )
