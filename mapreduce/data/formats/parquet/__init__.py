"""The format "parquet": Apache Parquet files (parquet.apache.org).

It needs pyarrow, which is in the extra "parquet". Read `reading.py` or `writing.py` first.

    read:     key: the number of the row in its file; value: a dict by column name. With pairs=yes
              the first column is the key, and the value is the second column, or the list of the
              others if there are several. columns=name,name,... reads only these columns, in this
              order. The whole file is read into memory by one map task; with split=yes several
              tasks read its row groups one after the other. Times have Python's types if these
              represent all values of a column exactly, otherwise those of pandas; with times=text
              they are strings, and with times=pandas timestamps and durations always have pandas'
              types. Folders such as year=2024 add columns (`hive`).
    written:  the columns `key` and `value`. columns=name,name,... sets other names. With more than
              two columns the value is a list, tuple or dict with the fields after the key. With
              keys=no all columns are from the value; by default those of a dict are its fields.
              types=string,int64,... sets the types of the columns (`column_types`), and
              types=input prefers those of the input (`mapreduce.engine.tasks.output_types`);
              otherwise the values determine them. A value that would not be read back unchanged is
              refused.

`compress` is the codec inside the file. Files can't be concatenated.
`mapreduce.engine.runs.schemas` gives all parts of an output one schema. Each named output has its
own schema.
"""

from dataclasses import dataclass
from typing import Any, ClassVar

from mapreduce.columns.known_types import Hint, KnownTypes
from mapreduce.data.formats.contract import Encoder, ReadFormat, WriteFormat
from mapreduce.data.formats.parquet.options import ParquetOptions
from mapreduce.data.formats.parquet.reading import ReadParquet


@dataclass(frozen=True, kw_only=True)
class WriteParquet(ParquetOptions, WriteFormat):
    """Writes pairs as Parquet rows, with a column for each field of the key and value."""

    extension: ClassVar[str] = ".parquet"
    mergeable: ClassVar[bool] = False

    def encoder(self, first_part: bool = True) -> Encoder:
        from mapreduce.data.formats.parquet.writing import ParquetEncoder

        return ParquetEncoder(self, KnownTypes())

    def hint_like(self, row_type: Any, *, by_position: bool) -> Hint:
        """Return the hint with which the output keeps the column types of an input.

        `row_type` is a struct of the input's columns. `by_position` is True if the input is
        read as pairs, so that its columns are matched by position instead of by name.
        """
        import pyarrow

        from mapreduce.data.formats.arrow.travelling_types import hint_for

        if by_position:
            types = dict(zip(reversed(self.names), reversed([field.type for field in row_type])))
        elif self.spreads_dicts or (self.columns and row_type.get_field_index(self.names[-1]) >= 0):
            return hint_for(row_type)
        else:
            types = {self.names[-1]: row_type}
        # The reader reports under the input's column names which times it turned into
        # strings. The names differ here, so assume that any column may hold such strings.
        return hint_for(pyarrow.schema(types), texts=types)

    def reads_back(self) -> ReadFormat:
        if self.keys:
            return ReadParquet(pairs=True, key_fields=self.key_fields)
        return ReadParquet(key_fields=self.key_fields, hive=False)
