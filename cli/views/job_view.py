"""Formats a job's record: as a row of the job list, as a short summary, or in detail."""

import re
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, Any

from msgspec.structs import replace

from dynamo.cli.views import note_view, show, usage_view
from dynamo.keyfiles import Role
from mapreduce.engine.scheduling.events import JobState
from mapreduce.engine.scheduling.status import StageStatus
from mapreduce.engine.scheduling.usage import Usage
from mapreduce.features.report import stages
from mapreduce.features.report.record import JobRecord, TaskRecord, seconds, shown_state
from mapreduce.features.report.summary import StageSummary, StepSummary
from mapreduce.terminal import safe_name

if TYPE_CHECKING:
    from mapreduce.cluster.history import PastTask

TASKS_SHOWN = 10
SKIPPED_SHOWN = 10
ENGINE_COUNTER = re.compile(
    r"(map|combine|reduce)_(input|output)_(records|bytes|groups)|spills|spilled_records"
    r"|shuffle_bytes|named_output_records|output_bytes"
    r"|(map|reduce)_tasks_(beside_data|on_host|elsewhere)"
)
"""Matches the engine's built-in counters, which the short summary omits."""
CELLS: show.Cells = {
    "job": lambda record: record.name,
    "state": shown_state,
    "map": lambda record: _share(record.map),
    "reduce": lambda record: _share(record.reduce),
    "created": lambda record: show.minute(record.created_at),
    "time": lambda record: show.duration(seconds(record)),
    "output": lambda record: record.output,
}
"""The columns that the job list always shows."""


def table(records: Sequence[JobRecord]) -> show.Table:
    """Return the job list. Columns that are not in `CELLS` are omitted when empty."""

    def used(optional: show.Cells) -> list[tuple[str, Any]]:
        return [(title, cell) for title, cell in optional.items() if any(map(cell, records))]

    job, state, *others = CELLS.items()
    last = used({"owner": owner, "labels": labels, "from": lambda record: record.call_site})
    cells = [job, state, *used({"step": _step}), *others, *last]
    return show.table(dict(cells), records)


def _step(record: JobRecord) -> str:
    beside = ", ".join(dict.fromkeys(str(other.step) for other in record.parallel))
    text = f"{record.step} of {record.steps}" + (f", beside {beside}" if beside else "")
    return text if record.steps > 1 and record.run else ""


def labels(record: JobRecord) -> str:
    return ", ".join(f"{key}={value}" for key, value in record.labels.items())


def owner(record: JobRecord) -> str:
    """Return the user who created a job, or "" if no key or the servers' key was used."""
    return "" if record.owner == Role.SERVER else record.owner


def at_the_end(record: JobRecord, with_details: bool = False) -> list[str]:
    """Return the summary that is printed when a job ends.

    A successful job shows only its time, the user's counters, notes and output, unless
    `with_details` is true. Any other job shows the full details.
    """
    if with_details or record.state is not JobState.SUCCEEDED:
        return details(record)
    lines = [f"job {record.name}: {state_text(record)}"]
    if failed := sum(stage.failed_attempts for stage in _all_stages(record)):
        where = f": `mapreduce status {record.name}` shows why" if record.first_error else ""
        lines.append(f"  retried  {show.number_of(failed, 'attempt')} failed{where}")
    own = {name: n for name, n in record.counters.items() if not ENGINE_COUNTER.fullmatch(name)}
    return lines + _findings(record, own, is_short=True)


def details(record: JobRecord) -> list[str]:
    """Return a job's full report: stages, resource usage, tasks, counters, notes and errors."""
    lines = [f"job {record.name}: {state_text(record)}"]
    lines += _titled("owner", filter(None, [owner(record)]))
    lines += _titled("labels", filter(None, [labels(record)]))
    described = {name: text for name, _, text in described_stages(record)}
    width = max(map(len, described), default=0) if record.steps > 1 else 0
    lines += [f"  {name:<{max(8, width)}} {text}" for name, text in described.items()]
    used = usages(record).items()
    lines += _titled("used", (f"{f'{k}:':<{width + 1}} {usage_view.text(v)}" for k, v in used))
    lines += _running(record.tasks) + _titled("slowest", map(_slow_task, record.slowest))
    if record.backups:
        lines.append(
            f"  backups  {show.number_of(record.backups, 'slow task')} started a second time"
        )
    lines += _findings(record, record.counters, is_short=False)
    lines += _indented("error", record.error)
    if not _is_part_of(record.first_error, record.error):
        lines += _indented("first error, of a task that was retried", record.first_error)
    return lines


def keys(record: JobRecord) -> list[str]:
    """Return lines that list the store keys of a cluster job's code, state and data."""
    from mapreduce.engine.plan import store_keys  # slow to import

    named = {
        store_keys.code(record.name, record.revision): "its code",
        store_keys.spec(record.name, record.revision): "its inputs and options",
        store_keys.status(record.name): "its state",
    }
    if record.run:
        named[store_keys.run_keys(record.run)] = "prefix of its plans and logs, for `dynamo ls`"
        named[store_keys.pieces(record.run)] = "prefix of its pieces above 4 KiB, while it runs"
    width = max(map(len, named))
    return _titled("keys", (f"{key:<{width}}  {what}" for key, what in named.items()))


def _findings(record: JobRecord, counters: Mapping[str, int], is_short: bool) -> list[str]:
    lines = []
    if record.set_aside:
        lines.append(f"  excluded after too many failures: {', '.join(record.set_aside)}")
    lines += _shuffle(record.told, tells_compiled=not is_short) + _counters(counters)
    lines += _indented("skipped", "\n".join(skipped(record))) + _uneven(record.told)
    notes = note_view.joined(record) if is_short else note_view.each(record)
    lines += [f"  {topic:<8} {safe_name(text)}" for topic, text in notes]
    lines += usage_view.profile(record.profile)
    if record.state is JobState.SUCCEEDED:
        written = f": {record.output_records:,} records, {show.size(record.output_bytes)}"
        place = "for its program" if record.has_inline_output else safe_name(record.output)
        lines.append(f"  output   {place}{written if record.run else ''}")
    return lines


def described_stages(record: JobRecord) -> Iterator[tuple[str, StageStatus, str]]:
    """Yield the name, status and progress text of each stage that the job has reached."""
    for name, stage in stages.so_far(record).items():
        counted = f"{stage.done:,} of {stage.total:,}"
        if name == stages.VERIFY:
            yield name, stage, f"{counted} MiB of reused output checked"
        elif name == stages.KEYS:
            yield name, stage, f"{counted} written"
        else:
            yield name, stage, _tasks(replace(stage, waiting=0) if record.state.ended else stage)


def usages(record: JobRecord) -> dict[str, Usage]:
    """Return the resource usage of each stage's finished tasks, for stages that report it."""
    used = {name: stage.usage for name, stage in stages.summaries(record).items()}
    return {name: usage for name, usage in used.items() if usage and usage.peak_memory_bytes}


def _titled(title: str, lines: Iterable[str]) -> list[str]:
    return [f"  {'' if index else title:<8} {line}" for index, line in enumerate(lines)]


def _running(tasks: Sequence[TaskRecord]) -> list[str]:
    """Return a line for each running attempt, up to `TASKS_SHOWN`.

    >>> task = TaskRecord(attempt="map-00003.1", worker="w1", seconds=12.3, progress=0.5)
    >>> _running([replace(task, status="page 7")])
    ['  running  map-00003.1 on w1 for 12.30 s, 50%: page 7']
    """
    lines = []
    for task in tasks[:TASKS_SHOWN]:
        share = "" if task.progress is None else f", {task.progress:.0%}"
        status = f": {safe_name(task.status)}" if task.status else ""
        taken = show.duration(task.seconds)
        step = f"{task.step}/" if task.step else ""
        lines.append(f"  running  {step}{task.attempt} on {task.worker} for {taken}{share}{status}")
    if len(tasks) > TASKS_SHOWN:
        lines.append(f"           and {len(tasks) - TASKS_SHOWN} more")
    return lines


def _counters(counters: Mapping[str, int]) -> list[str]:
    if not counters:
        return []
    rows = [(safe_name(name), n) for name, n in counters.items()]
    width = max(len(name) for name, _ in rows)
    return ["  counters", *(f"    {name:<{width}}  {n:>14,}" for name, n in rows)]


def skipped_count(record: JobRecord) -> int:
    """Return the number of skipped bad records. `record.skipped` may list only some of them."""
    return max(len(record.skipped), record.counters.get("skipped_records", 0))


def skipped(record: JobRecord) -> list[str]:
    """Return lines that show the first skipped records and say where to find the rest."""
    lines = [
        f"step {bad.step}: " * (record.steps > 1)
        + (f"the item {bad.item}" if bad.item else f"{bad.input or 'the key'} {bad.position}")
        + f": {bad.error}"
        for bad in record.skipped[:SKIPPED_SHOWN]
    ]
    count = skipped_count(record)
    listed = len(record.skipped)
    if listed > len(lines):
        where = f"mapreduce status {record.name} --json" if record.run else "_SUCCESS"
        which = "them" if listed == count else f"the first {listed:,}"
        lines.append(f"and {count - len(lines):,} more: `{where}` lists {which}")
    return lines


def _shuffle(steps: Sequence[StepSummary], tells_compiled: bool) -> list[str]:
    tasks = sum((Counter(step.reduce.shuffle) for step in steps), Counter[str]())
    if not tasks["python"]:
        return ["  shuffle  compiled"] if tasks and tells_compiled else []
    return [
        f"  shuffle  plain Python in {tasks['python']:,} of {tasks.total():,} tasks: "
        "`mapreduce --version` on their machine says why"
    ]


def _uneven(steps: Sequence[StepSummary]) -> list[str]:
    """Return lines about frequent keys that overload one reducer of a totally ordered step."""
    lines = [
        f"about {heavy.share:.0%} of the pairs have the key {heavy.key}: "
        f"one of {step.reduce.tasks} reduce tasks gets them all"
        for step in steps
        for heavy in step.sample.heavy_keys
    ]
    remedy = "use a finer key, such as (key, number), to split them, or a combiner"
    return _titled("uneven", [*lines, remedy]) if lines else []


def state_text(record: JobRecord) -> str:
    """Return a job's state with its latest run's duration, such as "succeeded in 3.20 s"."""
    state = "writing its output" if record.committing else record.state.value
    state += ", paused," if record.paused else ""
    taken = seconds(record)
    if taken is None:
        return state
    text = f"{state} {'in' if record.state.ended else 'for'} {show.duration(taken)}"
    reason = "" if record.state.ended else record.commit_waits_for
    return f"{text}; it waits for {safe_name(reason)}" if reason else text


def _tasks(stage: StageStatus) -> str:
    """Summarize the progress of a stage's tasks in one line.

    >>> _tasks(StageStatus(done=3, total=4, lost_attempts=1, localities={"node": 2, "remote": 1}))
    '3 of 4 tasks; 2 node-local, 1 remote; 1 attempt lost and repeated'
    """
    parts = [f"{stage.done:,} of {stage.total:,} tasks"]
    if stage.seconds is not None:
        parts[0] += f" in {show.duration(stage.seconds)}"
    if stage.running:
        parts.append(f"{stage.running:,} running")
    if stage.waiting:
        why = ", ".join(f"{number:,} {reason}" for reason, number in stage.waits.items())
        parts.append(f"{stage.waiting:,} waiting" + (f" ({why})" if why else ""))
    if stage.seconds_left is not None:
        rate = f"{stage.rate:.1f} a second, " if stage.rate >= 0.1 else ""
        parts.append(f"{rate}{show.duration(stage.seconds_left)} left")
    places = {"node": "node-local", "host": "host-local", "remote": "remote"}
    counted = ((stage.localities.get(key, 0), text) for key, text in places.items())
    parts.append(", ".join(f"{number:,} {text}" for number, text in counted if number))
    ends = {
        "failed": stage.failed_attempts,
        "lost and repeated": stage.lost_attempts,
        "preempted for another user": stage.preempted_attempts,
    }
    parts += (f"{show.number_of(n, 'attempt')} {what}" for what, n in ends.items() if n)
    return "; ".join(filter(None, parts))


def _slow_task(task: TaskRecord) -> str:
    used = f"; {usage_view.text(task.usage)}" if task.usage else ""
    return f"{task.attempt} on {task.worker}: {show.duration(task.seconds)}{used}"


def _is_part_of(first_error: str, error: str) -> bool:
    """Return whether the job's final error already includes that of the first failed attempt.

    >>> _is_part_of("map-00003 on w1: ValueError: x", "4 attempts; the last: ValueError: x")
    True
    """
    _, _, message = first_error.partition(": ")
    return message in error


def _indented(title: str, text: str) -> list[str]:
    return [f"  {title}", *(f"    {line}" for line in text.splitlines())] if text else []


def _share(stage: StageStatus) -> str:
    return f"{stage.done}/{stage.total}" if stage.total else ""


# Past runs ---------------------------------------------------------------------------------------

RUN_CELLS: show.Cells = {
    "run": lambda run: run.run,
    "state": lambda run: run.state.value,
    "started": lambda run: show.moment(run.started_at or 0.0),
    "time": lambda run: show.duration((run.ended_at or 0.0) - (run.started_at or 0.0)),
    "maps": lambda run: sum(step.map.tasks for step in run.told),
    "reduces": lambda run: sum(step.reduce.tasks for step in run.told),
    "failed": lambda run: sum(stage.failed_attempts for stage in _all_stages(run)),
    "lost": lambda run: sum(stage.lost_attempts for stage in _all_stages(run)),
}


def _all_stages(record: JobRecord) -> Iterable[StageSummary]:
    return stages.summaries(record).values()


def history(
    runs: Sequence[JobRecord], chosen: JobRecord, tasks: Iterable["PastTask"]
) -> Iterator[str | show.Table]:
    """Yield a table of a job's runs and a table of the attempts of the `chosen` run.

    The "after" column is the time from the start of the run to the start of the attempt.
    """
    yield show.table(RUN_CELLS, runs)
    yield f"\ntasks of {chosen.run}:"
    start = chosen.started_at or 0.0
    rows = [
        (
            f"{f'{task.step}/' * (chosen.steps > 1)}{task.task}.{attempt.number}"
            + " (backup)" * attempt.backup,
            attempt.state,
            attempt.worker,
            attempt.locality,
            show.duration(max(0.0, attempt.started_at - start)),
            show.duration(None if attempt.ended_at is None else attempt.seconds),
            *usage_view.cells(attempt.usage),
        )
        for task in tasks
        for attempt in task.attempts
    ]
    columns = "attempt", "state", "worker", "locality", "after", "time", *usage_view.COLUMNS
    yield show.Table(columns, rows)
