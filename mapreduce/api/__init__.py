"""The classes that users write jobs with: mappers, reducers, steps and their `Context`.

Read classes.py first, then steps.py.
"""

from mapreduce.api.classes import (
    MAP_METHODS,
    REDUCE_METHODS,
    Count,
    Listed,
    Mapper,
    Max,
    Mean,
    Min,
    PartitionReducer,
    Reducer,
    Sum,
    TaskObject,
    check_methods,
    method_of,
)
from mapreduce.api.context import Context, Pair
from mapreduce.api.items import Items
from mapreduce.api.steps import (
    COMBINERS,
    JOB_INPUTS,
    PYTHON_COMBINERS,
    REDUCERS,
    Given,
    Input,
    JobInputs,
    Origin,
    Result,
    Step,
    check_partition_reducer,
    inputs_in,
    is_partition_reducer,
)

__all__ = [
    "COMBINERS",
    "JOB_INPUTS",
    "MAP_METHODS",
    "PYTHON_COMBINERS",
    "REDUCERS",
    "REDUCE_METHODS",
    "Context",
    "Count",
    "Given",
    "Input",
    "Items",
    "JobInputs",
    "Listed",
    "Mapper",
    "Max",
    "Mean",
    "Min",
    "Origin",
    "Pair",
    "PartitionReducer",
    "Reducer",
    "Result",
    "Step",
    "Sum",
    "TaskObject",
    "check_methods",
    "check_partition_reducer",
    "inputs_in",
    "is_partition_reducer",
    "method_of",
]
