"""Warnings about the inputs keys:PREFIX and scan:PREFIX."""

from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence

from mapreduce.data.inputs.scan import OWN_KEYS_COUNTER
from mapreduce.data.slices import Slice
from mapreduce.engine.plan.specs import TaskResult
from mapreduce.engine.runs.run import Run
from mapreduce.engine.runs.subjob import Subjob

MANY_KEYS = 100_000


def warnings(run: Run, subjob: Subjob, results: Sequence[TaskResult]) -> Iterator[str]:
    """Yield warnings about the `keys:` and `scan:` inputs of a step whose tasks are done."""
    splits = subjob.layout.splits
    inputs = run.inputs(subjob.step)
    keys = Counter(part.input for split in splits for part in split.slices if _begins_key(part))
    for index, count in keys.items():
        if count > MANY_KEYS:
            yield (
                f"{inputs[index].path} has {count:,} keys, which the master reads and keeps track "
                "of: scan:PREFIX is much faster, if you don't need them in order"
            )
    scans: defaultdict[int, Counter[str]] = defaultdict(Counter)
    for split, result in zip(splits, results):
        if split.is_scan:
            scans[split.slices[0].input].update(result.counters)
    has_read_all = len(splits) != run.spec.steps[subjob.step].max_splits
    for index, counters in scans.items():
        path = inputs[index].path
        if has_read_all and not counters["map_input_records"]:
            yield f"{path} is empty: no key of an application begins with this prefix"
        yield from _scan_warnings(run, path, counters)


def _begins_key(part: Slice) -> bool:
    return part.source == "key" and not part.start


def _scan_warnings(run: Run, path: str, counters: Counter[str]) -> Iterator[str]:
    if count := counters[OWN_KEYS_COUNTER]:
        yield (
            f"{count:,} of the keys in {path} were left out, as they are named like the "
            "cluster's internal keys, such as job:NAME:status"
        )
    steps = range(len(run.spec.steps))
    count = sum(source.path == path for step in steps for source in {*run.plan.files(step)})
    if count > 1:
        yield (
            f"the job reads {path} {count} times, and may get other keys and values each time: "
            "read it in one step, and give that step to the others"
        )
