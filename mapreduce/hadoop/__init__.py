"""Hadoop's MapReduce classes on top of `mapreduce.Job`, for porting programs from Hadoop.

Methods have Hadoop's names, in snake_case. docs/guides/hadoop.md shows a ported program and links
to another. docs/reference/hadoop-classes.md lists the differences and the supported properties.

In the source, read `job.py` first, and then `setup.py`, which converts a Hadoop-style job to
an ordinary job with one step.
"""

from typing import TYPE_CHECKING, Any

from mapreduce.hadoop.contexts import MapContext, MultipleOutputs, ReduceContext
from mapreduce.hadoop.mapper_reducer import Mapper, Reducer
from mapreduce.hadoop.settings import (
    Configuration,
    HashPartitioner,
    Partitioner,
    TotalOrderPartitioner,
    WritableComparator,
)
from mapreduce.hadoop.writables import (
    BooleanWritable,
    BytesWritable,
    DoubleWritable,
    IntWritable,
    LongWritable,
    NullWritable,
    Text,
    Writable,
    WritableComparable,
)

if TYPE_CHECKING:
    from mapreduce.hadoop.job import ControlledJob, Job, JobControl

__all__ = [
    "BooleanWritable",
    "BytesWritable",
    "Configuration",
    "ControlledJob",
    "DoubleWritable",
    "HashPartitioner",
    "IntWritable",
    "Job",
    "JobControl",
    "LongWritable",
    "MapContext",
    "Mapper",
    "MultipleOutputs",
    "NullWritable",
    "Partitioner",
    "ReduceContext",
    "Reducer",
    "Text",
    "TotalOrderPartitioner",
    "Writable",
    "WritableComparable",
    "WritableComparator",
]


def __getattr__(name: str) -> Any:
    # Import `job` lazily, because it imports the runners, which task processes don't need.
    if name in ("ControlledJob", "Job", "JobControl"):
        import mapreduce.hadoop.job as jobs

        return getattr(jobs, name)
    raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
