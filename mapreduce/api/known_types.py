"""The column types that a task knows for its rows.

Rows travel as Python objects, which don't tell int32 from int64. So the types of the tables that
they come from travel beside them, as text: in each frame of a pickled file, and with the pieces of
a shuffle. `mapreduce.data.formats.arrow.travelling_types` writes and reads that text.
"""


class KnownTypes:
    """A line for each schema that was added here or to one of the `sources`, also later on.

    >>> read = KnownTypes()
    >>> both = KnownTypes(read)
    >>> both.add("size:float"), read.add("id:int32"), both.text
    (None, None, 'id:int32\\nsize:float')
    """

    def __init__(self, *sources: "KnownTypes") -> None:
        self._lines: set[str] = set()
        self._sources = sources

    def add(self, text: str) -> None:
        self._lines.update(text.split("\n"))

    @property
    def text(self) -> str:
        """All lines, in an order that does not depend on when they were added."""
        lines = self._lines.union(*(source.text.split("\n") for source in self._sources))
        return "\n".join(sorted(filter(None, lines)))
