"""Conformance cases for steps that fork and join, and for Arrow tables between steps."""

import pyarrow
import pyarrow.compute as pc

from mapreduce import JOB_INPUTS, Input, Job, Mapper, Reducer, Step
from tests.mapreduce.conformance.jobs.common import Case, Listed, Positions, Sum, Words, text

FILES = {
    "in/1": text(21, 70, ["the", "of", "whale", "sea", "Leviathan", "and", "ahab"]),
    "in/2": text(22, 30, ["sea", "ship", "é"]),
}


class ByLength(Mapper):
    def map(self, key, value):
        yield len(key), value


class ByCount(Mapper):
    def map(self, key, value):
        self.context.emit(key, value, to="seen")
        yield value % 7, key


class Marked(Mapper):
    def map(self, key, value):
        yield key, f"marked {value}"


class LineLengths(Mapper):
    def map(self, key, value):
        yield len(value) % 7, key


class WordColumns(Mapper):
    """A mapper that returns columns whose Arrow types would be lost in Python objects."""

    def map_table(self, table):
        words = pc.list_flatten(pc.utf8_split_whitespace(table["line"]))
        words = words.filter(pc.not_equal(words, ""))
        letters = pc.utf8_length(words).cast("int16")
        at = letters.cast("int64").cast(pyarrow.timestamp("ns"))
        return pyarrow.table({"word": words, "letters": letters, "at": at})


class Letters(Mapper):
    def map_table(self, table):
        assert table["letters"].type == pyarrow.int16()
        return table.select(["word", "letters"])


class Times(Mapper):
    def map_table(self, table):
        return pyarrow.table({"word": table["word"], "at": table["at"].cast("string")})


class Typed(Mapper):
    def map_table(self, table):
        types = ", ".join(f"{field.name}: {field.type}" for field in table.schema)
        values = pc.binary_join_element_wise(table[1].cast("string"), types, " of ")
        return pyarrow.table([table[0], values], ["key", "value"])


def _diamond() -> Job:
    words = Step(mapper=Words, reducer=Sum, reducers=3)
    lengths = Step(mapper=ByLength, reducer=Sum, reducers=2)
    counts = Step(mapper=ByCount, reducer=Listed, reducers=2, inputs=words)
    lines = Input(JOB_INPUTS, mapper=LineLengths)
    join = Step(reducer=Listed, reducers=2, inputs=[counts, lines, Input(lengths, mapper=Marked)])
    steps = [words, lengths, counts, join]
    return Job("diamond", steps=steps, outputs={"seen": "text"}, split_bytes=150)


def _fork() -> Job:
    counts = Step(mapper=Words, reducer="count", reducers=2)
    places = Step(mapper=Positions, inputs=JOB_INPUTS)
    both = [places, counts, Input(counts, mapper=Marked)]
    join = Step(reducer=Reducer, reducers=3, total_order=True, inputs=both)
    return Job("fork", steps=[counts, places, join], split_bytes=400, merged=True)


def _tables() -> Job:
    columns = Step(mapper=WordColumns)
    in_columns = Step(mapper=Letters, reducer="max", reducers=2)
    in_python = Step(mapper=Letters, reducer=Sum, inputs=columns)
    times = Step(mapper=Times, inputs=columns)
    narrow = Step(mapper=Letters, inputs=columns)
    inputs = [in_columns, in_python, times, narrow, Input(narrow, mapper=Marked)]
    join = Step(mapper=Typed, reducer=Listed, reducers=2, total_order=True, inputs=inputs)
    steps = [columns, in_columns, in_python, times, narrow, join]
    return Job("tables", steps=steps, split_bytes=700, merged=True)


GRAPHS = [
    Case("a diamond of steps", _diamond(), FILES),
    Case("two steps read the input, and a total order reads both", _fork(), FILES),
    Case("a diamond of tables", _tables(), FILES),
]
