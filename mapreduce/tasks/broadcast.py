"""Gives a task the whole output of the earlier steps that its step names in `broadcast`."""

from collections import defaultdict
from collections.abc import Iterator, Mapping
from typing import Any

from dynamo.errors import FileMissing
from mapreduce.api import Pair
from mapreduce.canonical import CANONICAL, canonical
from mapreduce.data import formats, outputs
from mapreduce.data.digests import Verifier
from mapreduce.data.locations import anchored
from mapreduce.errors import JobError, OutputChanged
from mapreduce.jobs import provenance, store_keys
from mapreduce.jobs.specs import INTERMEDIATE_FORMAT, SubjobSpec
from mapreduce.tasks.attempt_context import AttemptEnvironment


def table(
    subjob: SubjobSpec, environment: AttemptEnvironment, index: int
) -> Mapping[Any, tuple[Any, ...]]:
    """See `Context.broadcast`. The process keeps the tables of the step that has asked last."""
    steps = subjob.step_spec.broadcast
    if not 0 <= index < len(steps):
        raise JobError(
            f"the step has {len(steps)} steps in `broadcast`, so none has the index {index}: write "
            "Step(broadcast=[earlier_step])"
        )
    kept = environment.side_files.tables
    if steps[index] not in kept:
        for other in kept.keys() - set(steps):
            del kept[other]
        kept[steps[index]] = _by_key(_pairs(subjob, environment, index))
    return kept[steps[index]]


def _by_key(pairs: Iterator[Pair]) -> dict[Any, tuple[Any, ...]]:
    """Most keys have one value, so only the others get a list meanwhile."""
    values: dict[Any, tuple[Any, ...]] = {}
    further = defaultdict(list)
    for given, value in pairs:
        key = given if type(given) in CANONICAL else canonical(given)
        if key in values:
            further[key].append(value)
        else:
            values[key] = (value,)
    for key, others in further.items():
        values[key] += tuple(others)
    return values


def _pairs(subjob: SubjobSpec, environment: AttemptEnvironment, index: int) -> Iterator[Pair]:
    """Files that other people can reach are verified, as a pickle can run any code."""
    folder, digests = subjob.broadcast[index]
    if environment.files == "store":
        prefix = store_keys.step_digests(subjob.run, subjob.step_spec.broadcast[index])
        digests = provenance.read_digests(environment.store, prefix)
        if not digests:
            raise JobError(f"{folder} is gone: only a run that has failed keeps its steps' data")
    else:
        folder = anchored(folder, environment.folder)
    output = outputs.open_output(environment.files, folder, environment.store)
    for name in sorted(digests or filter(outputs.is_main, output.names())):
        blocks = _read(output, name)
        if digests:
            blocks = Verifier(f"{folder}/{name}", digests[name]).whole(blocks)
        yield from formats.decode_output(INTERMEDIATE_FORMAT, blocks, f"{folder}/{name}")


def _read(output: outputs.Output, name: str) -> Iterator[bytes]:
    try:
        yield from output.read(name)
    except FileMissing as error:
        raise OutputChanged(error.path) from error
