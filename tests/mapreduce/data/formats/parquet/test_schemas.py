"""The schema checks that run just before new files are published in a table."""

import io

import pytest

from mapreduce.data.formats.parquet import schemas
from mapreduce.errors import JobError


def test_file_with_new_or_empty_columns_fits_but_another_number_type_is_refused() -> None:
    table = "id:int32,note:string\n"
    schemas.check_fits("id:int32,note:null,price:double\n", table)
    with pytest.raises(JobError, match="'id' is int32 in the table, and int64 in the new rows"):
        schemas.check_fits("id:int64,note:string\n", table)


def test_truncated_file_in_a_table_is_named_in_the_error() -> None:
    with pytest.raises(JobError, match="the columns of part-00007 can't be read"):
        schemas.of_file(io.BytesIO(b"PAR1\x15 and no footer"), "part-00007")
