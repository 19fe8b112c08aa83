"""The line format in which executables write and read pairs.

Lines are split into keys and values only when necessary.

    line  = key [SEP value] LF
    key   = field *(SEP field)        the form sets the number of fields; the default is one

A line that has no more fields than the key has the value None. Keys and values are bytes and
are never decoded. The separator may be any string without a newline. (Hadoop Streaming uses
the same format, but represents a missing value as an empty string.)
"""

import itertools
import operator
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple

from mapreduce.api import Pair
from mapreduce.data.formats.separators import alternates
from mapreduce.engine.shuffle.columns import Columns, Repeated
from mapreduce.engine.shuffle.dropped_values import guarded
from mapreduce.engine.shuffle.pieces import Group, LineForm

_KEY = operator.itemgetter(0)
_VALUE = operator.itemgetter(1)
_TABS = LineForm()


class Lines(NamedTuple):
    """Complete lines, each of which is a pair.

    >>> lines = Lines(b"to\\t1\\nbe\\n", LineForm())
    >>> lines.records, lines.columns()
    (2, Columns(keys=[b'to', b'be'], values=[b'1', None]))
    """

    text: bytes
    form: LineForm

    @property
    def records(self) -> int:
        return self.text.count(b"\n")

    def columns(self) -> Columns:
        return _columns(self.text, self.form.separator, self.form.fields)

    def keys(self) -> Sequence[bytes]:
        """Return the key of each line. This is faster than `columns`."""
        separator = self.form.separator
        fields = self.form.fields
        if fields == len(separator) == 1 and alternates(self.text, separator):
            return self.text.replace(b"\n", separator).split(separator)[:-1:2]
        return self.columns().keys


class LinePairs(Iterator[Pair]):
    """An iterator over pairs that are stored as blocks of complete lines.

    Use `lines` to read the blocks without splitting them into keys and values.

    >>> list(LinePairs([b"to\\t1\\nbe\\t1\\n", b"or\\n"]))
    [(b'to', b'1'), (b'be', b'1'), (b'or', None)]
    >>> list(LinePairs([b"a.b.c.d\\ne.f\\n"], LineForm(b".", fields=2)))
    [(b'a.b', b'c.d'), (b'e.f', None)]
    """

    def __init__(self, texts: Iterable[bytes], form: LineForm = _TABS) -> None:
        self.form = form
        self._texts = iter(texts)
        self._pairs = itertools.chain.from_iterable(zip(*lines.columns()) for lines in self.lines())

    def __iter__(self) -> Iterator[Pair]:
        return self._pairs

    def __next__(self) -> Pair:
        return next(self._pairs)

    def lines(self) -> Iterator[Lines]:
        """Yield the remaining pairs as blocks of unparsed lines."""
        for text in self._texts:
            if text:
                yield Lines(text, self.form)

    def first(self) -> Lines:
        """Peek at the next block of `lines()`. The block is empty if no lines are left."""
        text = next(self._texts, b"")
        self._texts = itertools.chain([text], self._texts)
        return Lines(text, self.form)


class LineGroups(Iterator[Group]):
    """An iterator that groups sorted lines by key. `texts` yields the unparsed lines instead.

    >>> texts = [b"be\\t1\\n", b"be\\t2\\nto\\t1\\n"]
    >>> [(key, list(values)) for key, values in LineGroups(texts, LineForm())]
    [(b'be', [b'1', b'2']), (b'to', [b'1'])]
    """

    def __init__(self, texts: Iterable[bytes], form: LineForm) -> None:
        self.form = form
        self._texts = texts
        self._failure: Exception | None = None
        same = guarded(itertools.groupby(LinePairs(self._read(), form), _KEY))
        self._groups = ((key, map(_VALUE, pairs)) for key, pairs in same)

    def __next__(self) -> Group:
        if group := next(self._groups, None):
            return group
        # Raise a read error again, because user code may have caught it while reading values.
        raise self._failure or StopIteration

    def _read(self) -> Iterator[bytes]:
        try:
            yield from self._texts
        except Exception as error:
            self._failure = error
            raise

    def texts(self, counters: Counter[str]) -> Iterator[bytes]:
        """Yield blocks of unparsed lines, and count distinct keys in `reduce_input_groups`.

        >>> counters, texts = Counter(), [b"be\\t1\\n", b"be\\t2\\nto\\t1\\n"]
        >>> b"".join(LineGroups(texts, LineForm()).texts(counters)), counters.total()
        (b'be\\t1\\nbe\\t2\\nto\\t1\\n', 2)
        """
        last: bytes | None = None
        for text in self._texts:
            keys = Lines(text, self.form).keys()
            changes = sum(map(operator.ne, keys, itertools.islice(keys, 1, None)))
            counters["reduce_input_groups"] += changes + (keys[0] != last)
            last = keys[-1]
            yield text


# Dividing lines ----------------------------------------------------------------------------------


def whole_lines(blocks: Iterable[bytes]) -> Iterator[bytes]:
    """Regroup bytes into blocks of complete lines, adding a final newline if it is missing.

    >>> list(whole_lines([b"to\\t1\\nbe", b"\\t1\\nor"]))
    [b'to\\t1\\n', b'be\\t1\\n', b'or\\n']
    """
    unfinished: list[bytes] = []
    for block in blocks:
        end = block.rfind(b"\n") + 1
        if end:
            yield b"".join([*unfinished, block[:end]])
            unfinished = []
        if end < len(block):
            unfinished.append(block[end:])
    if unfinished:
        yield b"".join([*unfinished, b"\n"])


def _columns(block: bytes, separator: bytes, fields: int) -> Columns:
    """Split a block of lines into keys and values.

    Fast paths avoid a Python loop if keys have one field, and either every line or no line
    has one separator.
    """
    count = block.count(b"\n")
    if fields == 1:
        separators = block.count(separator)
        if not separators:
            return Columns(block[:-1].split(b"\n"), Repeated(None, count))
        # Check whether all lines have the same value as the last line, as in a word count.
        value = block[block.rfind(separator) + len(separator) : -1]
        end = separator + value + b"\n"
        if separators == count == block.count(end):
            return Columns(block.split(end)[:-1], Repeated(value, count))
        if separators == count and len(separator) == 1 and alternates(block, separator):
            both = block[:-1].replace(b"\n", separator).split(separator)
            return Columns(both[::2], both[1::2])
    lines = block[:-1].split(b"\n")
    if fields == 1:
        parts = [line.partition(separator) for line in lines]
        return Columns([key for key, _, _ in parts], [end if at else None for _, at, end in parts])
    pairs = [_pair(line.split(separator, fields), separator, fields) for line in lines]
    return Columns([key for key, _ in pairs], [value for _, value in pairs])


def _pair(parts: list[bytes], separator: bytes, fields: int) -> tuple[bytes, bytes | None]:
    if len(parts) <= fields:
        return separator.join(parts), None
    return separator.join(parts[:fields]), parts[fields]
