"""Gives a task the whole output of the earlier steps that its step names in `broadcast`."""

from collections import defaultdict
from collections.abc import Iterator, Mapping
from typing import Any

from dynamo.errors import FileMissing
from mapreduce.api.known_types import KnownTypes
from mapreduce.canonical import CANONICAL, canonical
from mapreduce.data import outputs
from mapreduce.data.digests import Verifier
from mapreduce.data.formats import Batch
from mapreduce.data.formats.pickled import WritePickle
from mapreduce.data.locations import anchored
from mapreduce.errors import JobError, OutputChanged
from mapreduce.jobs import provenance, store_keys
from mapreduce.jobs.specs import SubjobSpec
from mapreduce.tasks.attempt_context import AttemptEnvironment


class Table(dict[Any, tuple[Any, ...]]):
    """Key -> its values."""

    def __init__(self) -> None:
        self.column_types = KnownTypes()

    def __reduce__(self) -> tuple[Any, ...]:
        """Copies and pickles are plain dicts, so that reading a job's output needs no class."""
        return dict, (dict(self),)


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
        kept[steps[index]] = _by_key(_batches(subjob, environment, index))
    return kept[steps[index]]


def _by_key(batches: Iterator[Batch]) -> Table:
    """Most keys have one value, so only the others get a list meanwhile."""
    values = Table()
    further = defaultdict(list)
    for batch in batches:
        values.column_types.add(batch.column_types)
        for given, value in batch.pairs:
            key = given if type(given) in CANONICAL else canonical(given)
            if key in values:
                further[key].append(value)
            else:
                values[key] = (value,)
    for key, others in further.items():
        values[key] += tuple(others)
    return values


def _batches(subjob: SubjobSpec, environment: AttemptEnvironment, index: int) -> Iterator[Batch]:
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
        yield from WritePickle().batches(blocks, f"{folder}/{name}")


def _read(output: outputs.Output, name: str) -> Iterator[bytes]:
    try:
        yield from output.read(name)
    except FileMissing as error:
        raise OutputChanged(error.path) from error
