"""The column types that a task knows for its rows.

Rows travel as Python objects, which don't distinguish int32 from int64. So the types of the
original tables are sent along as text, in each frame of a pickled file and through a shuffle.
The text has two kinds of lines:

- *Hints* restore a column's type if its values still fit that type. They are kept across a
  user's function, and don't say which fields exist.
  `mapreduce.data.formats.arrow.travelling_types` has their grammar.
- *Exact columns* supply the fields and types when there are no values to infer them from: see
  `mapreduce.api.exact_columns`.
"""

from collections.abc import Callable


class KnownTypes:
    """A growing set of schemas, each encoded as a line of text.

    The set includes the lines of its `sources`, even lines that are added to them later.
    `change` is applied to the text of each source.

    Examples:
        >>> read = KnownTypes()
        >>> both = KnownTypes(read)
        >>> both.add("size:float"), read.add("id:int32"), both.text
        (None, None, 'id:int32\\nsize:float')
    """

    def __init__(self, *sources: "KnownTypes", change: Callable[[str], str] = str) -> None:
        self.on_growth: Callable[[], object] | None = None
        """A callback that `add` calls when it has added a new line."""
        self._lines: set[str] = set()
        self._sources = sources
        self._change = change
        self._last: tuple[object, str] = None, ""
        """A cache of (inputs, resulting text), because `text` is read for each block of rows."""

    def add(self, text: str) -> None:
        count = len(self._lines)
        self._lines.update(text.split("\n"))
        if self.on_growth and len(self._lines) > count:
            self.on_growth()

    @property
    def text(self) -> str:
        """All lines, in an order that does not depend on when they were added."""
        chain = [self]
        text = ""
        while chain[-1]._sources:  # a chain of operations may be too long for recursion
            chain.append(chain[-1]._sources[0])
        for types in reversed(chain):
            text = types._text_after(text)
        return text

    def _text_after(self, of_first_source: str) -> str:
        """Return this object's text, given the already computed text of its first source."""
        texts = [of_first_source, *(source.text for source in self._sources[1:])]
        if (state := (len(self._lines), texts)) != self._last[0]:
            lines = self._lines.union(*(self._change(text).split("\n") for text in texts))
            self._last = state, "\n".join(sorted(filter(None, lines)))
        return self._last[1]


def hints_in(text: str) -> str:
    """Return only the hint lines of a `KnownTypes` text, without importing pyarrow.

    Only pyarrow creates hints, so pyarrow may not be installed if there are none.
    """
    return "\n".join(line for line in text.split("\n") if "\t" in line)
