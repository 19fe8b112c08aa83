"""The column types that a task knows for its rows.

Rows travel as Python objects, which don't tell int32 from int64. So the types of the tables that
they come from travel beside them, as text: in each frame of a pickled file, and through a shuffle.
The text has two kinds of lines:

- *Hints* give a column its type back if its values still fit. They outlive a user's function, and
  don't say which fields exist. `mapreduce.data.formats.arrow.travelling_types` has their grammar.
- *Exact columns* decide where there is no value to look at: `mapreduce.api.exact_columns`.
"""

from collections.abc import Callable


class KnownTypes:
    """A line for each schema that was added here or to one of the `sources`, also later on.
    `change` is applied to the text of each source.

    >>> read = KnownTypes()
    >>> both = KnownTypes(read)
    >>> both.add("size:float"), read.add("id:int32"), both.text
    (None, None, 'id:int32\\nsize:float')
    """

    def __init__(self, *sources: "KnownTypes", change: Callable[[str], str] = str) -> None:
        self.on_growth: Callable[[], object] | None = None
        """Called after a new line was added here."""
        self._lines: set[str] = set()
        self._sources = sources
        self._change = change
        self._last: tuple[object, str] = None, ""
        """What the text was last made of, and that text. It is asked for each block of rows."""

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
        texts = [of_first_source, *(source.text for source in self._sources[1:])]
        if (state := (len(self._lines), texts)) != self._last[0]:
            lines = self._lines.union(*(self._change(text).split("\n") for text in texts))
            self._last = state, "\n".join(sorted(filter(None, lines)))
        return self._last[1]


def hints_in(text: str) -> str:
    """Only pyarrow makes hints, so without any it may not be installed."""
    return "\n".join(line for line in text.split("\n") if "\t" in line)
