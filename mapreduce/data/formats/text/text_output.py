"""The output format "text": each pair is a line.

    file  = *(key separator value LF)

Key and value are converted with `str` and not escaped. With keys=no only values are written.
separator=, replaces the TAB; none=TEXT is written for None. With key_fields=N the key is a tuple of
N, written as N fields. If the key is bytes, key and value are written unchanged, without a
separator if the value is None; executables write their lines in this way. The input format "pairs"
with the same options reads these files.
"""

import itertools
from collections.abc import Iterable
from dataclasses import dataclass
from operator import itemgetter
from typing import Any

from mapreduce.api import Pair
from mapreduce.data.formats import arrays
from mapreduce.data.formats.contract import (
    BlockFormat,
    Errors,
    ReadFormat,
    fields_of_key,
    shown,
)
from mapreduce.data.formats.separators import check_key_fields, separator
from mapreduce.data.formats.text.lines import ReadPairs, ReadText
from mapreduce.errors import BadRecord

_KEY = itemgetter(0)


@dataclass(frozen=True, kw_only=True)
class WriteText(BlockFormat):
    """Writes each pair as a line: `str(key)`, a tab or other separator, and `str(value)`."""

    keys: bool = True
    separator: str = "tab"
    none: str = "None"
    key_fields: int = 1
    errors: Errors = "strict"

    def __post_init__(self) -> None:
        separator(self.separator)
        check_key_fields(self.key_fields)

    @property
    def line_separator(self) -> bytes | None:
        return separator(self.separator).encode() if self.keys else None

    def write(self, pairs: list[Pair]) -> bytes:
        data = self._lines(pairs)
        # NumPy and Arrow indent an array's further lines with spaces.
        if arrays.may_exist() and (b"\n " in data or arrays.may_be_abbreviated(data)):
            return self._lines([(key, arrays.in_one_line(value)) for key, value in pairs])
        return data

    def _lines(self, pairs: list[Pair]) -> bytes:
        if bytes in set(map(type, map(_KEY, pairs))):
            return self._of_bytes(pairs)
        if self.keys:
            between = separator(self.separator)
            lines = [f"{key}{between}{value}\n" for key, value in self._texts(pairs)]
        else:
            lines = [f"{value}\n" for _, value in self._texts(pairs)]
        return encoded(lines, pairs, self.errors)

    def _texts(self, pairs: Iterable[Pair]) -> Iterable[Pair]:
        """Apply the options `none` and `key_fields` to the pairs."""
        if self.keys and self.key_fields > 1:
            between = separator(self.separator)
            split = ((fields_of_key(pair, self.key_fields), pair[1]) for pair in pairs)
            pairs = ((between.join(map(self._text, key)), value) for key, value in split)
        if self.none != "None":
            pairs = ((self._text(key), self._text(value)) for key, value in pairs)
        return pairs

    def _text(self, field: Any) -> str:
        return self.none if field is None else str(field)

    def _of_bytes(self, pairs: list[Pair]) -> bytes:
        """Encode pairs of which at least one has a bytes key."""
        keys, values = zip(*pairs)
        if self.keys and set(map(type, keys)) == {bytes}:
            types = set(map(type, values))
            if types == {bytes}:
                between = itertools.repeat(separator(self.separator).encode())
                ends = itertools.repeat(b"\n")
                return b"".join(itertools.chain.from_iterable(zip(keys, between, values, ends)))
            if types == {type(None)}:
                return b"\n".join([*keys, b""])
        return b"".join(
            self._line(*pair) if isinstance(pair[0], bytes) else self._lines([pair])
            for pair in pairs
        )

    def _line(self, key: bytes, value: Any) -> bytes:
        """Encode one pair whose key is bytes as a line."""
        if value is None:
            return (key if self.keys else b"") + b"\n"
        text = value if isinstance(value, bytes) else str(value).encode("utf-8", self.errors)
        return (key + separator(self.separator).encode() + text if self.keys else text) + b"\n"

    def reads_back(self) -> ReadFormat:
        if not self.keys:
            return ReadText(errors=self.errors)
        return ReadPairs(
            separator=self.separator,
            none=None if self.none == "None" else self.none,
            key_fields=self.key_fields,
            errors=self.errors,
        )


def encoded(lines: Iterable[str], pairs: list[Pair], errors: Errors) -> bytes:
    """Join lines and encode them as UTF-8.

    `pairs` are the pairs from which the lines were made. If a character can't be encoded, the
    `BadRecord` names its pair.
    """
    lines = list(lines)
    try:
        return "".join(lines).encode("utf-8", errors)
    except UnicodeEncodeError:
        for line, pair in zip(lines, pairs):
            if not line.isascii():
                _check_unicode(line, pair, errors)
        raise


def _check_unicode(line: str, pair: Pair, errors: Errors) -> None:
    try:
        line.encode("utf-8", errors)
    except UnicodeEncodeError as error:
        raise BadRecord(
            f"{line[error.start]!r} of the pair {shown(pair)} can't be written as UTF-8; write it "
            "with the option errors=surrogateescape if it was read with that, else errors=replace"
        ) from None
