"""The sampling subjob that computes the split points for a step with a total order.

A map task of this subjob maps a sample of its split and stores the resulting keys for the one
reduce task. Each key has a weight: the estimated number of pairs in the whole job that it stands
for. The reduce task stores the split points.
"""

import contextlib
import math
import pickle
from collections.abc import Iterable, Iterator
from itertools import chain, groupby, islice
from operator import itemgetter
from random import Random
from typing import Any

from dynamo.errors import Conflict
from mapreduce.api import Pair
from mapreduce.data.columnar.stream import has_kernels
from mapreduce.data.formats import Batch
from mapreduce.data.inputs import Split
from mapreduce.data.locations import SCANS
from mapreduce.engine.plan import store_keys
from mapreduce.engine.shuffle import borders, sampling
from mapreduce.engine.shuffle.partitioning import Partitioning
from mapreduce.engine.shuffle.pieces import Piece
from mapreduce.engine.shuffle.reservoir import Record, Reservoir
from mapreduce.engine.tasks import mapping, shuffle_io
from mapreduce.engine.tasks.attempt_context import AttemptContext
from mapreduce.engine.usercode import calling
from mapreduce.engine.usercode.executables.streaming import is_executable_task
from mapreduce.errors import BadPair, JobError

FILTERED = 16
"""The number of records sampled per wanted key, because a mapper may drop most records."""
LARGER_PLACES = (1, 8)
"""Size multipliers for the sampled byte ranges. The next is tried if a sample is inadequate."""
FEWER = 5
"""A sample needs at least 1/5 of the wanted keys. With fewer, a larger sample is read."""
PLACE_SHARE = 4
"""One sampled byte range may supply at most 1/4 of a partition's share of the sample."""
SPARSE_RECORDS = 8
"""A sparse sample maps up to this many records per wanted key, to compare its byte ranges."""
KEPT = 2
"""A sparse sample keeps at most this many keys per wanted key."""


def sample_keys(task: AttemptContext) -> tuple[Piece, ...]:
    """Map a sample of the split, and store the resulting keys with their weights."""
    return shuffle_io.store_map_output(task, iter(_weighted_keys(task)), Partitioning(1))


def _weighted_keys(task: AttemptContext) -> list[Pair]:
    """Return the keys of the smallest adequate sample."""
    split = task.map_task.split
    number = task.task_spec.attempt.task.index
    is_sparse = split.is_sparse and not sampling.needs_sections(split)
    for places in _places_to_try(task):
        if places is split:
            break
        if is_sparse and (parts := sampling.sparse_samples(places, task.subjob.reducers, number)):
            if (keys := _sparse_keys(task, parts)) is not None:
                return keys
            continue
        sample = _Sample(task, split.share, places)
        if sample.is_even(len(places.slices)) and sample.map():
            return sample.weighted()
    sample = _Sample(task, split.share, split)
    sample.map()
    return sample.weighted()


def _sparse_keys(task: AttemptContext, parts: list[Split]) -> list[Pair] | None:
    """Return the weighted keys of the first sparse sample, or of several if that is not enough.

    Returns None if the byte ranges must be larger.
    """
    samples: list[list[Pair]] = []
    has_enough_keys = False
    for places in parts:
        sample = _Sample(task, task.map_task.split.share, places)
        if not sample.is_even(len(places.slices), len(parts)):
            return None
        has_enough_keys |= sample.map_one_round(len(parts))
        # A later sample that suffices is left out. Tasks whose first sample suffices already
        # represent such samples, so including it would give unusual keys too little weight.
        if not _suffices(task, sample, len(places.slices)):
            samples.append(sample.weighted())
        elif not samples:
            samples.append(sample.weighted())
            break
    if not has_enough_keys:
        return None
    keys = list(chain.from_iterable(samples))
    kept = Random(0).sample(keys, min(len(keys), KEPT * sample.wanted))
    return [(key, weight * len(keys) / len(kept) / len(samples)) for key, weight in kept]


def _suffices(task: AttemptContext, sample: "_Sample", places: int) -> bool:
    """Return whether a sparse sample can stand for the whole split.

    It can if all places have similar keys. If each part of the input is sorted on its own, a
    place shows only one point of the key range, and so few points give uneven partitions.
    """
    if not sample.is_even(places) or len(sample.keys) < sample.wanted:
        return False
    try:
        return borders.are_mixed(sample.keys, places, task.ordering)
    except (BadPair, TypeError):  # the shuffle reports an invalid key, with its cause
        return False


def _places_to_try(task: AttemptContext) -> Iterator[Split]:
    """Yield increasingly large samples of the task's split, as splits of byte ranges."""
    split = task.map_task.split
    partitions = task.subjob.reducers
    number = task.task_spec.attempt.task.index
    if sampling.needs_sections(split):
        yield sampling.some_sections(split, mapping.find_sections(task), partitions, number)
    else:
        yield from (sampling.places(split, partitions, number, times) for times in LARGER_PLACES)


class _Sample:
    """Sampled records of `part`, and their keys. `share` is the split's fraction of the input."""

    def __init__(self, task: AttemptContext, share: float, part: Split) -> None:
        self.keys: list[Any] = []
        self._mapped = 0
        self._task = task
        self._part = part
        self._share = share
        self.wanted = math.ceil(sampling.KEYS * task.subjob.reducers * share)
        self._records = Reservoir(FILTERED * self.wanted, task.subjob.spec.memory_bytes // 4)
        self._mapper = mapping.make_mapper(task)
        self._maps_tables = calling.maps_tables(self._mapper)
        own = calling.own_method(self._mapper)
        needs_rows = task.selection.may_leave_out or not has_kernels()
        wanted = None if own is None or needs_rows else own.wanted_for_keys
        for batch in mapping.read_batches(task, part, wanted, as_tables=self._maps_tables):
            self._records.add(task.context.input, batch)

    def is_even(self, places: int, samples: int = 1) -> bool:
        """Return True if the sample has enough records, spread evenly over `places` ranges.

        A range can contain too few records if they are long, or compressed in large frames.
        `samples` is the number of similar samples that are used together.
        """
        seen = samples * self._records.seen
        max_batch = seen / (PLACE_SHARE * self._task.subjob.reducers * self._share)
        is_everywhere = self._records.batches >= places and self._records.largest <= max_batch
        return is_everywhere and seen >= self.wanted

    def map(self) -> bool:
        """Map the sample. Returns False if it has too few keys, and a larger one may have more."""
        # An executable receives the whole sample at once. It may buffer its output, so its
        # keys can't be counted between rounds.
        is_program = is_executable_task(self._mapper)
        first_round = FILTERED * self.wanted if is_program else max(1, self.wanted // FILTERED)
        self._map(self._records.rounds(first_round))
        return self._has_enough_keys(1)

    def map_one_round(self, samples: int) -> bool:
        """Like `map`, but in the order of the input, so that a byte range's keys are adjacent."""
        self._map(islice(self._records.rounds(SPARSE_RECORDS * self.wanted), 1))
        return self._has_enough_keys(samples)

    def _has_enough_keys(self, samples: int) -> bool:
        is_full = samples * self._records.seen >= FILTERED * self.wanted // 2
        return is_full or samples * len(self.keys) >= self.wanted // FEWER

    def _map(self, rounds: Iterator[list[Record]]) -> None:
        batches = self._batches(rounds)
        for pair in mapping.call_mapper(self._task, self._mapper, batches, self._part):
            self.keys.append(calling.check_pair(pair)[0])

    def _batches(self, rounds: Iterator[list[Record]]) -> Iterator[Batch]:
        """Yield batches of sampled records, each from one file, until there are enough keys."""
        for sampled in rounds:
            if self._is_enough:
                return
            for path, records in groupby(sampled, itemgetter(1)):
                self._task.context.input = path
                for batch in self._joined([record for _, _, record in records]):
                    self._mapped += batch.size
                    yield from self._task.selection.select_records(batch, path)

    def _joined(self, records: list[Pair]) -> Iterable[Batch]:
        if not self._maps_tables:
            return [Batch(records)]
        from mapreduce.data.formats.arrow.tables import joined

        return joined(records)

    @property
    def _is_enough(self) -> bool:
        count = len(self.keys)
        return count >= self.wanted and max(self._mapped, count // FILTERED) >= self.wanted

    def weighted(self) -> list[Pair]:
        """Pair each key with its weight.

        The weight is how many pairs of the whole job a key stands for, relative to other keys.
        """
        records_per_mapped = self._records.seen / self._mapped if self._mapped else 1
        weight = self._share * records_per_mapped / sampling.size_of(self._part)
        return [(key, weight) for key in self.keys]


def store_split_points(task: AttemptContext) -> None:
    """Compute and store the split points from the sampled keys."""
    keys = []
    weights = []
    for key, values in shuffle_io.fetch_groups_lazily(task):
        keys.append(key)
        weights.append(sum(values))
    partitions = task.subjob.reducers
    split_points = borders.borders(keys, weights, partitions)
    at = store_keys.split_points(task.subjob.run, task.subjob.step)
    # Attempts can sample different keys from a scan of live data, so a late attempt must not
    # replace split points that map tasks already use.
    has_scan = any(source.path.startswith(SCANS) for source in task.subjob.inputs)
    keeps_first = has_scan and task.environment.files == "store"
    with contextlib.suppress(Conflict):
        task.environment.pieces.put(
            at, pickle.dumps(split_points, protocol=5), if_absent=keeps_first
        )
    task.heavy_keys = borders.heavy(keys, weights, partitions)


def load_partitioner(task: AttemptContext) -> borders.RangePartitioner:
    """Read the split points from the store, and return a partitioner that uses them."""
    key = store_keys.split_points(task.subjob.run, task.subjob.spec.first_pass(task.subjob.step))
    stored = task.environment.pieces.get(key).value
    if stored is None:
        raise JobError(f"the split points of the total order are not in the store (key {key!r})")
    return borders.RangePartitioner(pickle.loads(stored), task.ordering)
