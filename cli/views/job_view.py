"""A job's record as text: its row in the list of jobs, its stages, its summary.

A record is the master's reply to `job_status`, as plain dicts: see
`mapreduce.cluster.records.JobRecord`.
"""

import time
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, Any

from msgspec.structs import asdict

from dynamo.cli.views import show, usage_view
from dynamo.keyfiles import Role
from mapreduce.runners.bars import keys_stage, label, stages, verify_stage
from mapreduce.terminal import safe_name

if TYPE_CHECKING:
    from mapreduce.cluster.history import PastTask
    from mapreduce.cluster.records import JobRecord

Record = Mapping[str, Any]

ENDED = ("succeeded", "failed", "killed")
TASKS_SHOWN = 10
SKIPPED_SHOWN = 10
_ATTEMPT_ENDS = {
    "failed_attempts": "failed",
    "lost_attempts": "lost and repeated",
    "preempted_attempts": "preempted for another person",
}
CELLS: show.Cells = {
    "job": lambda record: record["name"],
    "state": lambda record: state(record),
    "map": lambda record: _share(record["map"]),
    "reduce": lambda record: _share(record["reduce"]),
    "created": lambda record: show.minute(record["created_at"]),
    "time": lambda record: show.duration(seconds(record)),
    "output": lambda record: record["output"],
}
"""What the list of jobs has of each."""


def ended(record: Record) -> bool:
    return record["state"] in ENDED


def table(records: Sequence[Record]) -> show.Table:
    """A row for each job, with its owner if any has one."""
    cells = {**CELLS, "owner": owner} if any(map(owner, records)) else CELLS
    return show.table(cells, records)


def owner(record: Record) -> str:
    """The person who created a job; "" if nobody had a key, or if it was the servers' own."""
    name: str = record["owner"]
    return "" if name == Role.SERVER else name


def state(record: Record) -> str:
    return "paused" if record["paused"] else str(record["state"])


def seconds(record: Record) -> float | None:
    """Duration of the latest run, until its end or now."""
    if record["started_at"] is None:
        return None
    return float((record["ended_at"] or time.time()) - record["started_at"])


def summary(record: Record) -> list[str]:
    """A job in a few lines: state, time per stage, tasks by locality, counters, output."""
    lines = [f"job {record['name']}: {state_text(record)}"]
    lines += [f"  owner    {owner(record)}"] if owner(record) else []
    lines += [f"  {name:<8} {verify_text(mib)}" for name, mib in verify_stage(record).items()]
    past = ended_stages(record["told"][: record["step"] - 1], record["steps"])
    lines += [_line(name, counts) for name, counts in past]
    no_waiting = {"waiting": 0} if ended(record) else {}
    lines += [_line(name, {**counts, **no_waiting}) for name, counts in stages(record).items()]
    lines += [f"  {name:<8} {keys_text(counts)}" for name, counts in keys_stage(record).items()]
    lines += _usage(record["told"], record["steps"])
    lines += _running(record["tasks"])
    lines += _slowest(record["slowest"])
    if record["backups"]:
        lines.append(
            f"  backups  {show.number_of(record['backups'], 'slow task')} started a second time"
        )
    if record["set_aside"]:
        lines.append(f"  excluded after too many failures: {', '.join(record['set_aside'])}")
    lines += _shuffle(record["told"])
    lines += _counters(record["counters"]) + _skipped(record.get("skipped", ()))
    lines += _uneven(record["told"]) + _notes(record.get("notes", ()), record["steps"])
    lines += usage_view.profile(record.get("profile", ()))
    written = f"{record['output_records']:,} records, {show.size(record['output_bytes'])}"
    if record["state"] == "succeeded":
        lines.append(f"  output   {safe_name(record['output'])}: {written}")
    lines += _indented("error", record["error"])
    if not _is_part_of(record["first_error"], record["error"]):
        lines += _indented("first error, of a task that was retried", record["first_error"])
    return lines


def local_summary(result: Record, output: str) -> list[str]:
    """The summary of a run without a cluster, from `RunResult.summary`."""
    lines = [f"job {result['job']}: {result['state']} in {show.duration(result['seconds'])}"]
    past = ended_stages(result["steps"], len(result["steps"]))
    lines += [_line(name, counts) for name, counts in past]
    lines += _usage(result["steps"], len(result["steps"]))
    lines += _shuffle(result["steps"])
    lines += _counters(result["counters"]) + _skipped(result.get("skipped", ()))
    lines += _uneven(result["steps"]) + _notes(result.get("notes", ()), len(result["steps"]))
    lines += usage_view.profile(result.get("profile", ()))
    return [*lines, f"  output   {output}"]


def ended_stages(ended_steps: Sequence[Record], steps: int) -> Iterator[tuple[str, Record]]:
    """The name and the counts of each stage of the steps that have ended, for `stage_text`. `steps`
    is the number of all steps."""
    for number, step in enumerate(ended_steps, 1):
        for stage, counts in step.items():
            if counts["tasks"]:
                name = label(stage, {"step": number, "steps": steps})
                yield name, {**counts, "done": counts["tasks"], "total": counts["tasks"]}


def _usage(told: Sequence[Record], steps: int) -> list[str]:
    return [
        f"  {'' if index else 'used':<8} {name}: {usage_view.text(usage)}"
        for index, (name, usage) in enumerate(usages(told, steps).items())
    ]


def usages(told: Sequence[Record], steps: int) -> dict[str, Record]:
    """Stage -> what its finished tasks have used, where that is known."""
    used = {name: counts.get("usage") for name, counts in ended_stages(told, steps)}
    return {name: usage for name, usage in used.items() if usage and usage["peak_memory_bytes"]}


def _running(tasks: Sequence[Record]) -> list[str]:
    """
    >>> _running([{"attempt": "map-00003.1", "worker": "w1", "seconds": 12.3, "progress": 0.5,
    ...            "status": "page 7"}])
    ['  running  map-00003.1 on w1 for 12.30 s, 50%: page 7']
    """
    lines = []
    for task in tasks[:TASKS_SHOWN]:
        share = "" if task["progress"] is None else f", {task['progress']:.0%}"
        status = f": {safe_name(task['status'])}" if task["status"] else ""
        taken = show.duration(task["seconds"])
        step = f"{task['step']}/" if task.get("step") else ""
        lines.append(
            f"  running  {step}{task['attempt']} on {task['worker']} for {taken}{share}{status}"
        )
    if len(tasks) > TASKS_SHOWN:
        lines.append(f"           and {len(tasks) - TASKS_SHOWN} more")
    return lines


def _line(label: str, stage: Record) -> str:
    return f"  {label:<8} {stage_text(stage)}"


def print_summary(record: Record) -> None:
    show.echo(summary(record))


def _counters(counters: Mapping[str, int]) -> list[str]:
    if not counters:
        return []
    rows = [(safe_name(name), n) for name, n in counters.items()]
    width = max(len(name) for name, _ in rows)
    return ["  counters", *(f"    {name:<{width}}  {n:>14,}" for name, n in rows)]


def _skipped(records: Sequence[Record]) -> list[str]:
    """The first of the skipped records."""
    if not records:
        return []
    shown = [
        f"    {record['input'] or 'the key'} {record['position']}: {record['error']}"
        for record in records[:SKIPPED_SHOWN]
    ]
    if more := len(records) - len(shown):
        shown.append(f"    and {more:,} more: see `_SUCCESS` or --json")
    return ["  skipped", *shown]


def _shuffle(steps: Sequence[Record]) -> list[str]:
    """
    >>> _shuffle([{"reduce": {"shuffle": {"compiled": 5}}}])
    ['  shuffle  compiled']
    >>> _shuffle([{"reduce": {"shuffle": {"compiled": 5, "python": 2}}}])
    ['  shuffle  plain Python in 2 of 7 tasks: `mapreduce --version` on their machine says why']
    """
    tasks = sum((Counter(step.get("reduce", {}).get("shuffle")) for step in steps), Counter[str]())
    if not tasks["python"]:
        return ["  shuffle  compiled"] if tasks else []
    return [
        f"  shuffle  plain Python in {tasks['python']:,} of {tasks.total():,} tasks: "
        "`mapreduce --version` on their machine says why"
    ]


def _uneven(steps: Sequence[Record]) -> list[str]:
    """Explains uneven partitions of a total order.

    >>> sample = {"heavy_keys": [{"key": "'GET /'", "share": 0.5}]}
    >>> print("\\n".join(_uneven([{"sample": sample, "reduce": {"tasks": 4}}])))
      uneven   about 50% of the pairs have the key 'GET /': one of 4 reduce tasks gets them all
               use a finer key, such as (key, number), to split them, or a combiner
    """
    lines = [
        f"about {heavy['share']:.0%} of the pairs have the key {heavy['key']}: "
        f"one of {step['reduce']['tasks']} reduce tasks gets them all"
        for step in steps
        for heavy in step.get("sample", {}).get("heavy_keys", ())
    ]
    if not lines:
        return []
    lines.append("use a finer key, such as (key, number), to split them, or a combiner")
    return [f"  {'' if index else 'uneven':<8} {line}" for index, line in enumerate(lines)]


def _notes(notes: Iterable[Record], steps: int) -> list[str]:
    """
    >>> _notes([{"topic": "slow", "text": "one key has half of the pairs", "step": 2}], steps=3)
    ['  slow     step 2: one key has half of the pairs']
    """
    return [f"  {note['topic']:<8} {safe_name(note_text(note, steps))}" for note in notes]


def note_text(note: Record, steps: int) -> str:
    """The text of a note, after its step if the job has several."""
    return f"step {note['step']}: {note['text']}" if note["step"] and steps > 1 else note["text"]


def state_text(record: Record) -> str:
    """A job's state and how long its latest run took, such as "succeeded in 3.20 s"."""
    state = "writing its output" if record.get("committing") else record["state"]
    state += ", paused," if record.get("paused") else ""
    taken = seconds(record)
    if taken is None:
        return state
    text = f"{state} {'in' if ended(record) else 'for'} {show.duration(taken)}"
    reason = "" if ended(record) else record.get("commit_waits_for")
    return f"{text}; it waits for {safe_name(reason)}" if reason else text


def verify_text(stage: Record) -> str:
    """
    >>> verify_text({"done": 512, "total": 2048})
    '512 of 2,048 MiB of reused output checked'
    """
    return f"{stage['done']:,} of {stage['total']:,} MiB of reused output checked"


def keys_text(stage: Record) -> str:
    """
    >>> keys_text({"done": 4096, "total": 100_000})
    '4,096 of 100,000 written'
    """
    return f"{stage['done']:,} of {stage['total']:,} written"


def stage_text(stage: Record) -> str:
    """
    >>> stage_text({"done": 3, "total": 4, "seconds": 1.5, "failed_attempts": 0,
    ...         "lost_attempts": 1, "localities": {"node": 2, "remote": 1}})
    '3 of 4 tasks in 1.50 s; 2 node-local, 1 remote; 1 attempt lost and repeated'
    """
    parts = [f"{stage['done']:,} of {stage['total']:,} tasks"]
    if stage["seconds"] is not None:
        parts[0] += f" in {show.duration(stage['seconds'])}"
    if stage.get("running"):
        parts.append(f"{stage['running']:,} running")
    parts += _waiting(stage)
    if stage.get("seconds_left") is not None:
        rate = f"{stage['rate']:.1f} a second, " if stage["rate"] >= 0.1 else ""
        parts.append(f"{rate}{show.duration(stage['seconds_left'])} left")
    places = {"node": "node-local", "host": "host-local", "remote": "remote"}
    if any(stage["localities"].get(key) for key in places):
        counted = ((stage["localities"].get(key, 0), text) for key, text in places.items())
        parts.append(", ".join(f"{number:,} {text}" for number, text in counted if number))
    for key, what in _ATTEMPT_ENDS.items():
        if number := stage.get(key):
            parts.append(f"{show.number_of(number, 'attempt')} {what}")
    return "; ".join(parts)


def _waiting(stage: Record) -> list[str]:
    """
    >>> _waiting({"waiting": 3001, "waits": {"for a free slot": 3000, "beside its data": 1}})
    ['3,001 waiting (3,000 for a free slot, 1 beside its data)']
    """
    if not stage.get("waiting"):
        return []
    why = ", ".join(f"{number:,} {reason}" for reason, number in stage.get("waits", {}).items())
    return [f"{stage['waiting']:,} waiting" + (f" ({why})" if why else "")]


def _slowest(tasks: Sequence[Record]) -> list[str]:
    """
    >>> _slowest([{"attempt": "map-00003.1", "worker": "w1", "seconds": 12.3}])
    ['  slowest  map-00003.1 on w1: 12.30 s']
    """
    return [
        f"  {'' if index else 'slowest':<8} {task['attempt']} on {task['worker']}: "
        + show.duration(task["seconds"])
        + (f"; {usage_view.text(task['usage'])}" if task.get("usage") else "")
        for index, task in enumerate(tasks)
    ]


def _is_part_of(first_error: str, error: str) -> bool:
    """True if the job's own error includes the error of the first failed attempt.

    >>> _is_part_of("map-00003 on w1: ValueError: x", "4 attempts; the last: ValueError: x")
    True
    """
    _, _, message = first_error.partition(": ")
    return message in error


def _indented(title: str, text: str) -> list[str]:
    return [f"  {title}", *(f"    {line}" for line in text.splitlines())] if text else []


def _share(stage: Record) -> str:
    return f"{stage['done']}/{stage['total']}" if stage["total"] else ""


# Past runs ---------------------------------------------------------------------------------------

RUN_CELLS: show.Cells = {
    "run": lambda run: run.run,
    "state": lambda run: run.state.value,
    "started": lambda run: show.moment(run.started_at or 0.0),
    "time": lambda run: show.duration((run.ended_at or 0.0) - (run.started_at or 0.0)),
    "maps": lambda run: sum(step.map.tasks for step in run.told),
    "reduces": lambda run: sum(step.reduce.tasks for step in run.told),
    "failed": lambda run: _in_all_stages(run, "failed_attempts"),
    "lost": lambda run: _in_all_stages(run, "lost_attempts"),
}


def _in_all_stages(run: "JobRecord", count: str) -> int:
    return sum(getattr(stage, count) for step in run.told for stage in step.stages.values())


def history(
    runs: Sequence["JobRecord"], chosen: "JobRecord", tasks: Iterable["PastTask"]
) -> Iterator[str | show.Table]:
    """The runs of a job, and the attempts of the chosen one; "after" counts from its start."""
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
            *usage_view.cells(asdict(attempt.usage) if attempt.usage else None),
        )
        for task in tasks
        for attempt in task.attempts
    ]
    columns = "attempt", "state", "worker", "locality", "after", "time", *usage_view.COLUMNS
    yield show.Table(columns, rows)
