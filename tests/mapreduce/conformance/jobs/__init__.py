"""Conformance cases: small jobs that together use every job option.

The jobs are sized to have several splits, several reducers and several sorted runs to merge.

`BATTERY` lists all cases, and the inline runner runs them all. `ON_LOCAL` omits the cases that send
nothing new between processes. `ON_CLUSTER` also omits the cases that exercise nothing new in the
store or the master. Both lists still cover every job option. Spark runs the same task code, so
`ON_SPARK` has one case for each way in which data moves between tasks.
"""

from tests.mapreduce.conformance.jobs.flows import FLOWS
from tests.mapreduce.conformance.jobs.formats import FORMATS
from tests.mapreduce.conformance.jobs.graphs import GRAPHS
from tests.mapreduce.conformance.jobs.keys import TYPES
from tests.mapreduce.conformance.jobs.orders import ORDERS
from tests.mapreduce.conformance.jobs.spills import SPILLS
from tests.mapreduce.conformance.jobs.words import WORDS

BATTERY = [*WORDS, *TYPES, *SPILLS, *ORDERS, *FLOWS, *FORMATS, *GRAPHS]

_SPARK = {
    "keys of all types",
    "spills, secondary sort",
    "total order of what a step gave, the greatest first, in one file",
    "steps with named outputs, side files and modules",
    "join of three inputs, each with a mapper and a format",
    "nothing",
    "a diamond of tables",
}
_CLUSTER = {
    # Covers a combiner class, setup and cleanup, `emit`, task status, counters and a glob input.
    "words emitted with a combining class",
    # Covers keys that are instances of user-defined classes.
    "keys of all types",
    # Covers a group key, sorted values, descending order and spills.
    "spills, secondary sort",
    "a function as partitioner, ordered by length",
    # Covers several steps, a total order and a merged output file.
    "total order of what a step gave, the greatest first, in one file",
    # Covers a sort key, a combiner function, side files, parameters and a mapper's named outputs.
    "total order by a key of its own, with a combiner and another output",
    # Covers steps without a mapper or reducer, shipped modules, and named outputs of both stages.
    "steps with named outputs, side files and modules",
    # Covers inputs that each have their own mapper and format.
    "join of three inputs, each with a mapper and a format",
    "one map task for each file",
    "compressed inputs and outputs, and bytes that are not UTF-8",
    # Covers a PartitionReducer, and map output that spills into several sorted runs.
    "spills, whole pieces",
    "nothing",
    # Covers all input and output formats, and `map_batch`.
    "rows in all formats",
    # Covers mappers that define `map_table`.
    "words of tables",
    # Covers steps that fork and join.
    *(case.name for case in GRAPHS),
}
_LOCAL = _CLUSTER | {
    "parameters in a combiner",
    "values of all types",
    "a class as partitioner, values sorted",
    "a hash of the user's own, also negative",
    "next words by secondary sort in steps",
    "total order of keys of all types",
    "map-only with named outputs, in one file",
    "map-only, as many files as tasks",
    "reduce-only over objects",
    "columns in total order",
}
ON_LOCAL = [case for case in BATTERY if case.name in _LOCAL]
ON_CLUSTER = [case for case in BATTERY if case.name in _CLUSTER]
ON_SPARK = [case for case in ON_CLUSTER if case.name in _SPARK]
assert len(ON_SPARK) == len(_SPARK), _SPARK - _CLUSTER
assert len(ON_LOCAL) == len(_LOCAL), _LOCAL - {case.name for case in BATTERY}
