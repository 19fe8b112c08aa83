"""Checks the user's Hadoop classes before a job is submitted, without instantiating them."""

import inspect
import pkgutil
from collections.abc import Callable, Iterable, Mapping
from typing import Any

from mapreduce.engine.usercode import method_checks
from mapreduce.errors import JobError, place_of
from mapreduce.hadoop.mapper_reducer import Mapper, Reducer
from mapreduce.hadoop.settings import Partitioner, TotalOrderPartitioner, WritableComparator
from mapreduce.hadoop.writables import (
    LongWritable,
    Text,
    Writable,
    WritableComparable,
    check_holds,
)

CLASSES: Mapping[str, tuple[str, type, type | None]] = {
    # For each field of `Settings`: its setter, the required base class, and the default class.
    "mapper": ("set_mapper_class", Mapper, Mapper),
    "reducer": ("set_reducer_class", Reducer, Reducer),
    "combiner": ("set_combiner_class", Reducer, None),
    "partitioner": ("set_partitioner_class", Partitioner, None),
    "sort_comparator": ("set_sort_comparator_class", WritableComparator, None),
    "grouping_comparator": ("set_grouping_comparator_class", WritableComparator, None),
    "output_key": ("set_output_key_class", Writable, LongWritable),
    "output_value": ("set_output_value_class", Writable, Text),
    "map_key": ("set_map_output_key_class", WritableComparable, None),
    "map_value": ("set_map_output_value_class", Writable, None),
}

_CALLS: Mapping[type, Mapping[str, tuple[str, ...]]] = {
    # For each base class: the methods that tasks call, and descriptions of their arguments.
    Mapper: {
        "setup": ("the context",),
        "map": ("a key", "a value", "the context"),
        "cleanup": ("the context",),
        "run": ("the context",),
    },
    Reducer: {
        "setup": ("the context",),
        "reduce": ("a key", "its values", "the context"),
        "cleanup": ("the context",),
        "run": ("the context",),
    },
    Partitioner: {"get_partition": ("a key", "a value", "the number of partitions")},
    WritableComparator: {"compare": ("a key", "another key")},
    Writable: {"write": ()},
    WritableComparable: {"write": (), "compare_to": ("another key",), "hash_code": ()},
}
_ABSTRACT = (Partitioner.get_partition, WritableComparator.compare)


def checked_class(setter: str, value: Any, base: type, errors: list[str]) -> Any:
    """Resolve and check the class, or class name, that the user passed to `setter`.

    If the class can't be used, append the reasons to `errors` and return None.
    """
    if isinstance(value, str):
        try:
            value = pkgutil.resolve_name(value)
        except (ImportError, AttributeError, ValueError) as error:
            errors.append(f"{setter}: {value!r} can't be found: {error}")
            return None
    if value is None:
        return None
    if not (isinstance(value, type) and issubclass(value, base)):
        what = value.__qualname__ if isinstance(value, type) else repr(value)[:60]
        errors.append(f"{setter} takes a class derived from {base.__name__}, not {what}")
        return None
    faults = list(_faults(value, base))
    errors += [f"{setter}: {fault}" for fault in faults]
    return None if faults else value


def _faults(kind: type, base: type) -> Iterable[str]:
    check = check_holds if issubclass(kind, Writable) else method_checks.check_takes
    if fault := _fault_of(check, kind):
        yield fault
    for name, arguments in _CALLS[base].items():
        method = method_checks.bound_method(kind, name)
        if getattr(kind, name) in _ABSTRACT and not issubclass(kind, TotalOrderPartitioner):
            yield f"{kind.__qualname__} lacks {name}"
        elif fault := _fault_of(method_checks.check_takes, method, *arguments):
            yield fault
        elif inspect.isgeneratorfunction(method):
            yield (
                f"{place_of(method)} has a yield, so calling it runs nothing: write pairs with "
                "context.write(key, value)"
            )


def _fault_of(check: Callable[..., object], *arguments: Any) -> str:
    try:
        check(*arguments)
    except JobError as error:
        return str(error)
    return ""
