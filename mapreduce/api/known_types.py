"""The column types that a task knows for its rows.

Rows travel as Python objects, which don't tell int32 from int64. So the types of the tables that
they come from travel beside them, as text: in each frame of a pickled file, and through a shuffle.
`mapreduce.data.formats.arrow.travelling_types` has the grammar of that text, and the rule by which
columns get their types back.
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
        self._lines: set[str] = set()
        self._sources = sources
        self._change = change

    def add(self, text: str) -> None:
        self._lines.update(text.split("\n"))

    @property
    def text(self) -> str:
        """All lines, in an order that does not depend on when they were added."""
        if not (self._lines or self._sources):
            return ""
        texts = (self._change(source.text) for source in self._sources)
        lines = self._lines.union(*(text.split("\n") for text in texts))
        return "\n".join(sorted(filter(None, lines)))
