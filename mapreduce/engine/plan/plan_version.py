"""The version of the rules by which a `Dataset` is compiled to steps.

Each task compiles its job file again, and finds its step by number. So a stored job must be
compiled by the rules with which it was created, and `Code.pipeline` records their version.
Since version 4 it does so for every kind of job, because the version also decides how a sort
samples its input, and thereby which part file receives a row.

1. A stored job that records no version.
2. `shuffle` has a second pass, and joins of pairs send the left keys along with their values.
3. SQL operations blank the columns that nothing uses after them.
4. The paths of one `Dataset.read` share a mapper, so a file that several match is read once.
   A sort of a large input begins with a sparse sample (`mapreduce.engine.shuffle.sampling`).
5. CSV and TSV fields have inferred types by default, and their files are not taken literally
   (`Slice.is_literal`).
   A glob reads the folders that it matches. Iceberg and Hudi tables, mixed folders and misspelled
   `columns` are refused. The types of partition columns are recorded, and are read from the record.
   Random seeds depend on a task's input, and a draw before a `split` is an error. Hadoop's named
   text outputs omit a NullWritable.
   Index labels, NaN and yielded tables in the results of a batch or group function are converted,
   and its decimals have placeholder types. Many tiny files get more splits, and wide Parquet files
   get no empty ones. A task's number of operations is limited. Overlapping scans give a key once.
   These are errors: a hidden file that looks like data, an SQL field that no row has, pandas
   periods, durations with nanoseconds in SQL, a partition column that another `read` turns into
   strings, and a table among the results of a function that takes lists.
6. Times with nanoseconds are pandas objects instead of strings (`Slice.predates_version_6`).
   SQL that depends on the width of an integer gets one width for all files, or fails.
   A README is skipped beside tables, and so is an empty field at the end of every CSV row.
   A CSV field without sampled values has an unknown type, and other fields settle a decimal mark.
   A plus may be a sign. A few odd cells make a field unclear, and 3.1 beside 3.10 can't be a key.
   Decimal commas are not copied to TSV beside computed fields. R's NA doesn't refute TSV quoting.
   A whole number such as 1.234 is copied as 1234, and unclear numbers only if they remain unclear.
   In a glob, `[^_]` negates. A hidden folder that seems to hold data is an error.

The version is a context variable because a job file may call `Dataset.to_job` itself.
"""

import contextlib
from collections.abc import Iterator, Mapping
from contextvars import ContextVar
from typing import Any

KEY = "_plan_version"
"""The version's key in `Code.pipeline`."""
LATEST = 6
_version = ContextVar("plan_version", default=LATEST)


def current() -> int:
    """Return the version by which datasets must be compiled now."""
    return _version.get()


def record() -> dict[str, Any]:
    """Return the initial `Code.pipeline` of a new job."""
    return {KEY: str(LATEST)}


def of(pipeline: Mapping[str, Any]) -> int:
    """Return the version in a job's `Code.pipeline`."""
    return int(pipeline.get(KEY, 1))


@contextlib.contextmanager
def recorded_in(pipeline: Mapping[str, Any]) -> Iterator[None]:
    """Compile datasets by the version in a job's `Code.pipeline` during the block."""
    token = _version.set(of(pipeline))
    try:
        yield
    finally:
        _version.reset(token)
