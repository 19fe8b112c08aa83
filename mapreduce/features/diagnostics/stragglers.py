"""Judges whether one key, one file or one reducer has held a step up, and says what to do.

A task has held its step up if it took `FACTOR` times as long as the typical task of its stage, and
the difference is at least `MIN_S` and `MIN_SHARE` of the step's time. The cause is
inferred from the task's input.
"""

import statistics
from collections.abc import Iterator, Sequence

from mapreduce.data import formats
from mapreduce.data.codecs import archive_of, codec_of
from mapreduce.data.formats.by_ending import format_of
from mapreduce.data.inputs import InputSpec, Slice, Split
from mapreduce.engine.plan.notes import Note
from mapreduce.features.outcomes import FullResult
from mapreduce.terminal import safe_name

FACTOR = 3.0
MIN_S = 5.0
MIN_SHARE = 0.25
MIN_RECORDS = 100
"""Dividing a task's input is suggested only if the task has at least this many records."""
MORE_INPUT = 2.0
"""A task with this many times the typical input is slow because of its size."""

_PROFILE = "--profile (profile=True) shows where the time goes"


def notes(
    splits: Sequence[Split],
    results: Sequence[FullResult],
    step_seconds: float,
    inputs: Sequence[InputSpec] = (),
) -> Iterator[Note]:
    """Yield a note for each stage of a step that a single slow task has delayed.

    `results` contains a map result for each of the `splits`, followed by the reduce results.
    """
    maps = results[: len(splits)]
    reduces = results[len(splits) :]
    for kind, tasks in (("map", maps), ("reduce", reduces)):
        index = _straggler(tasks, step_seconds)
        if index is None:
            continue
        took = _took(f"{kind}-{index:05d}", tasks, index)
        if kind == "map":
            text = _explain_map(maps, index, took, splits, inputs)
        else:
            text = _explain_reduce(tasks, index, took)
        if text:
            yield Note(topic="slow", text=text, subject=kind)


def _straggler(tasks: Sequence[FullResult], step_seconds: float) -> int | None:
    """Return the index of the task that delayed the step, or None.

    A stage with reused tasks is not judged, because their times come from another run.
    """
    if not tasks or step_seconds < MIN_S or any(task.reused_as for task in tasks):
        return None
    times = [task.busy_seconds for task in tasks]
    index = times.index(max(times))
    typical_s = _typical(times, index)
    is_costly = times[index] - typical_s >= max(MIN_S, MIN_SHARE * step_seconds)
    return index if is_costly and times[index] >= FACTOR * typical_s else None


def _explain_map(
    maps: Sequence[FullResult],
    index: int,
    took: str,
    splits: Sequence[Split],
    inputs: Sequence[InputSpec],
) -> str:
    """Explain why the map task at `index` was slow, or return "" if there is no advice."""
    split = splits[index]
    records = maps[index].usage.records
    if not split.slices:
        return ""
    largest = max(split.slices, key=lambda part: part.stop - part.start)
    path = safe_name(largest.path)
    if split.is_scan:
        held_up = f"partition {largest.start} of {path} held the job up with {records:,} keys"
        return f"{held_up}: {took}; {_PROFILE}" if _is_alone(maps, index) else ""
    is_one_file = 2 * (largest.stop - largest.start) > split.size_bytes
    sizes = [other.size_bytes for other in splits]
    if records >= MIN_RECORDS and is_one_file and _has_more(maps, index, sizes):
        csv = _csv_format(largest, inputs)
        if csv and not largest.file_bytes:
            return (
                f"the CSV file {path} is one task, and held the job up: {took}. To divide it "
                f"among several tasks, use the format {csv}:split=yes; without a reducer, each "
                "task then writes its own output file"
            )
        if not (largest.splittable or csv):
            remedy = "smaller row groups" if largest.file_bytes else "plain, uncompressed lines"
            return (
                f"the file {path} can't be split further, and held the job up: {took}. Cut it into "
                f"several files, or write it as {remedy}"
            )
        if len(maps) > 1:
            return (
                f"the file {path} held the job up with {records:,} records in one task: {took}. "
                "Divide it with a smaller split_bytes (--split-mib), and no task_per_file"
            )
    if not _is_alone(maps, index):
        return ""
    others = len(split.slices) - 1
    files = f"the file {path}" + (f" or one of the {others:,} beside it" if others else "")
    return f"{files} held the job up: {took}. Its records or its worker are slow; {_PROFILE}"


def _csv_format(part: Slice, inputs: Sequence[InputSpec]) -> str:
    """Return a CSV file's format without its `split` option, or "" if splitting can't help."""
    name = inputs[part.input].format if inputs else ""
    name = ":".join(option for option in name.split(":") if not option.startswith("split="))
    is_csv = (format_of(part.path) if name.startswith("auto") else name).startswith("csv")
    is_plain = part.in_ranges and not (codec_of(part.path) or archive_of(part.path))
    if not (is_csv and is_plain):
        return ""
    divided = formats.reading(f"{name}:split=yes").of_file(part.path)
    return name if divided.divides(part.size_bytes) else ""


def _explain_reduce(reduces: Sequence[FullResult], index: int, took: str) -> str:
    """Explain why the reduce task at `index` was slow, or return "" if there is no advice."""
    pairs = reduces[index].usage.records
    key = reduces[index].largest_key
    all_pairs = sum(task.usage.records for task in reduces)
    has_more = pairs >= MIN_RECORDS and _has_more(reduces, index)
    if key and key.values >= MIN_RECORDS and _is_hot(reduces, index, has_more):
        return (
            f"the key {key.key} held the job up with {key.values:,} of {all_pairs:,} pairs: "
            f"{took}. More reducers won't help: use a combiner, or a finer key such as "
            "(key, number) and a second step"
        )
    if has_more and len(reduces) == 1:
        keys = reduces[index].counters.get("reduce_input_groups", 0)
        remedy = "Set reducers (--reducers) to the number of processors, or to auto"
        return f"one reducer got all {pairs:,} pairs: {took}. {remedy}" if keys > 1 else ""
    if has_more:
        return (
            f"one reducer held the job up with {pairs:,} of {all_pairs:,} pairs: {took}. Use more "
            "distinct keys, or a partitioner that spreads them evenly"
        )
    if not _is_alone(reduces, index):
        return ""
    return f"one reducer held the job up: {took}. Its keys or its worker are slow; {_PROFILE}"


def _is_hot(reduces: Sequence[FullResult], index: int, has_more: bool) -> bool:
    """Return whether a reduce task was slow because of its largest key.

    If the task has much more input than usual (`has_more`), the key must account for at least
    half of the excess. Otherwise the key must be far larger than those of all other tasks,
    because a key's time may grow faster than its number of values.
    """
    sizes = [task.largest_key.values if task.largest_key else 1 for task in reduces]
    size = sizes.pop(index)
    if has_more:
        records = [task.usage.records for task in reduces]
        return 2 * size >= records[index] - _typical(records, index)
    return bool(sizes) and size >= FACTOR * max(sizes)


def _has_more(tasks: Sequence[FullResult], index: int, sizes: Sequence[int] = ()) -> bool:
    """Return whether a task has much more input than the median, in records or in `sizes`."""
    amounts = [task.usage.records for task in tasks], sizes
    return any(each[index] >= MORE_INPUT * _typical(each, index) for each in amounts if each)


def _is_alone(tasks: Sequence[FullResult], index: int) -> bool:
    """Return whether a task was far slower than every other task of its stage.

    Task 0 never qualifies, because the first task of a process may be slow from loading a
    model or a library, whatever its input.
    """
    times = [task.busy_seconds for task in tasks]
    return index > 0 and times.pop(index) >= FACTOR * max(times)


def _typical(amounts: Sequence[float], index: int) -> float:
    """Return the median of all amounts except the one at `index`, or 0 if there are none."""
    return statistics.median([*amounts[:index], *amounts[index + 1 :]] or [0])


def _took(name: str, tasks: Sequence[FullResult], index: int) -> str:
    times = [task.busy_seconds for task in tasks]
    others = f", the typical task {_typical(times, index):,.1f} s" if len(tasks) > 1 else ""
    return f"{name} took {times[index]:,.1f} s{others}"
