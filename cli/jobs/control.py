"""The `mapreduce` commands that show, pause, kill and remove jobs, and drain workers."""

import heapq
import itertools
import re
import time
from collections.abc import Collection, Iterable, Sequence
from typing import Any

import click

from dynamo.cli.common_options import json_option
from dynamo.cli.options import config_option, open_cluster, open_master, open_store
from dynamo.cli.views import job_view, servers_view, show
from dynamo.config import ClusterConfig
from dynamo.errors import RequestError
from mapreduce.cluster.connection import Connection
from mapreduce.features.report.record import of_reply
from mapreduce.runners.cluster import job_filter
from mapreduce.terminal import safe_text

POLL_S = 0.2


@click.command()
@click.argument("name", required=False)
@click.option("--wait", is_flag=True, help="Wait until the job has ended.")
@click.option("--details", is_flag=True,
              help="Also list the keys under which the job is stored. With --wait, show the "
                   "stages, usage and all counters at the end.")  # fmt: skip
@json_option
@config_option
def status(
    name: str | None, wait: bool, details: bool, as_json: bool, config: ClusterConfig
) -> None:
    """Show the progress of the job NAME; without NAME, the state of each server.

    For a job: the tasks of each stage that are done, running, waiting (and why) or failed; the rate
    and the estimated time left; the slowest tasks; the counters; and the first traceback from the
    job's code, even if a later attempt succeeded.

    \b
    Examples:
      mapreduce status
      mapreduce status wc
      mapreduce status wc --wait
      mapreduce status wc --json
    """
    if name is None:
        servers_view.print_servers(config, as_json)
        return
    if wait:
        from dynamo.cli.jobs.waiting import wait_and_tell  # slow to import

        wait_and_tell(open_cluster(config, may_be_down=True), name, details, as_json=as_json)
        return
    reply = open_master(config).job_status(name)
    record = of_reply(reply)
    lines = job_view.details(record) + (job_view.keys(record) if details else [])
    show.answer(as_json, reply, lines)


@click.command()
@click.option("--state", "states", multiple=True, type=click.Choice(job_filter.STATES),
              help="Only jobs in this state; can be repeated.")  # fmt: skip
@click.option(
    "--name", "pattern", default="*", metavar="GLOB", help="Only jobs whose name matches."
)
@click.option("--label", "labels", multiple=True, metavar="KEY[=VALUE]",
              help="Only jobs with this label; if repeated, with all of them.")  # fmt: skip
@click.option("--limit", type=click.IntRange(1), help="List at most this many jobs.")
@click.option("--all", "everything", is_flag=True, help="Include successful Dataset actions.")
@json_option
@config_option
def jobs(
    states: tuple[str, ...],
    pattern: str,
    labels: tuple[str, ...],
    limit: int | None,
    everything: bool,
    as_json: bool,
    config: ClusterConfig,
) -> None:
    """List jobs, the newest first.

    A Dataset action, such as `count()` or `collect()`, also runs as a job. If such a job has
    succeeded and has neither a name nor an output of its own, it is listed only with --all, --name,
    --label or --json.

    \b
    Examples:
      mapreduce jobs
      mapreduce jobs --state running --state failed
      mapreduce jobs --label team=search
      mapreduce jobs --name 'wc-*' --limit 10 --json
    """
    conditions = job_filter.conditions(pattern, states, [_wanted_label(text) for text in labels])
    hides = not (everything or as_json or labels) and pattern == "*"
    listing = open_master(config).list_jobs(limit, hide_actions=hides, **conditions)
    show.answer(as_json, listing["jobs"], [job_view.table(list(map(of_reply, listing["jobs"])))])
    if hidden := listing["counts"]["hidden"]:
        click.echo(f"and {show.number_of(hidden, 'finished action')}: see --all", err=True)


def _wanted_label(text: str) -> tuple[str, str | None]:
    key, equals, value = text.partition("=")
    if not key:
        raise RequestError(f"--label {text!r} is not of the form KEY or KEY=VALUE")
    return key, value if equals else None


@click.command()
@click.argument("name")
@click.argument("task", required=False)
@click.option("-f", "--follow", is_flag=True, help="Keep printing until the job ends.")
@click.option(
    "--servers", is_flag=True, help="Print what the masters and workers logged about the job."
)
@config_option
def logs(name: str, task: str | None, follow: bool, servers: bool, config: ClusterConfig) -> None:
    """Print what the tasks of the job NAME wrote to stdout and stderr, or only TASK.

    TASK is a stage, a task or an attempt: map, map-00003 or map-00003.1; 2/map-00003 selects that
    task in the second step. With --follow, Ctrl-C stops the output, not the job.

    --servers prints what the masters and workers logged about the latest run instead, sorted by
    time; with TASK, only lines that name it.

    \b
    Examples:
      mapreduce logs wc map-00003
      mapreduce logs wc --follow
      mapreduce logs wc --servers
    """
    if servers:
        if follow:
            raise RequestError("--servers can't be combined with --follow")
        _print_server_lines(name, task, config)
        return
    from mapreduce.runners.cluster import logs as tasklogs

    master = open_master(config)
    record = of_reply(master.job_status(name))
    last = None
    with open_store(config) as store:
        if follow:
            entries = tasklogs.follow(store, lambda: of_reply(master.job_status(name)), task)
        else:
            entries = tasklogs.read(store, record.run or name, task)
        for log in entries:
            if log[:2] != last:
                last = log[:2]
                step = f" of step {log.step}" if record.steps > 1 else ""
                click.echo(f"== {log.attempt}{step}")
            click.echo(safe_text(log.text), nl=not log.text.endswith("\n"))
    if last is None:
        click.echo(
            f"no task of job {name}{f' like {task}' if task else ''} printed anything", err=True
        )


def _print_server_lines(name: str, task: str | None, config: ClusterConfig) -> None:
    from mapreduce.cluster import serverlog

    run = of_reply(open_master(config).job_status(name)).run
    names_it = re.compile(rf"\b{re.escape(task)}\b" if task else "").search
    with open_store(config) as store:
        entries = [line for line in serverlog.read(store, run) if names_it(line.text)]
    width = max((len(line.server) for line in entries), default=0)
    for at, server, text in entries:
        click.echo(f"{show.clock(at)}  {server:{width}}  {safe_text(text)}")
    if not entries:
        about = f" about {task}" if task else ""
        click.echo(f"no server logged anything{about} in the latest run of job {name}", err=True)


@click.command()
@click.argument("name")
@click.option(
    "--run", "run_id", metavar="RUN", help="Show the tasks of this run instead of the latest."
)
@click.option(
    "--slowest", type=click.IntRange(1), metavar="N", help="Show only the slowest N tasks."
)
@json_option
@config_option
def history(
    name: str, run_id: str | None, slowest: int | None, as_json: bool, config: ClusterConfig
) -> None:
    """Show the past runs of the job NAME, and all task attempts of the latest run.

    For each attempt: its start, duration, worker, data locality and result. The history stays in
    the store until `mapreduce rm`.

    \b
    Examples:
      mapreduce history wc
      mapreduce history wc --slowest 10
      mapreduce history wc --run wc-1a2b3c4d --json
    """
    import msgspec

    from mapreduce.cluster import history

    open_master(config).job_status(name)  # an unknown job is an error
    with open_store(config) as store:
        runs = history.runs(store, name)
        run = next((run for run in runs if run_id in (None, run.run)), None)
        tasks = list(history.tasks(store, name, run.run)) if run else []
    if run is None and run_id is not None:
        raise RequestError(
            f"job {name} has no past run {run_id!r}; `mapreduce history {name}` lists them"
        )
    if slowest:
        tasks = heapq.nlargest(
            slowest, tasks, key=lambda task: max((x.seconds for x in task.attempts), default=0.0)
        )
    if run is None and not as_json:
        click.echo(f"no run of job {name} has ended yet", err=True)
        return
    value = msgspec.to_builtins({"runs": runs, "run": run and run.run, "tasks": tasks})
    show.answer(as_json, value, job_view.history(runs, run, tasks) if run else ())


# Control -----------------------------------------------------------------------------------------


@click.command(name="kill_job")
@click.argument("name")
@click.argument("task", required=False)
@config_option
def kill_job(name: str, task: str | None, config: ClusterConfig) -> None:
    """Kill the job NAME.

    Its processes end within two seconds, and its intermediate data is deleted.

    With TASK, kill only the running attempts of that task in the current step. The task starts
    again; this does not count as a failure.

    \b
    Examples:
      mapreduce kill_job wc
      mapreduce kill_job wc map-00003
    """
    from dynamo.cli.jobs.waiting import what_killing_did  # slow to import

    master = open_master(config)
    if task is None:
        click.echo(what_killing_did(master.kill_job(name)))
        return
    master.kill_task(name, task)
    click.echo(f"{task} of job {name} was killed and starts again")


@click.command()
@click.argument("name")
@config_option
def pause(name: str, config: ClusterConfig) -> None:
    """Start no new tasks of the job NAME until `mapreduce resume`. Running tasks continue.

    Workers receive short tasks in advance, so a few tasks may still start after the pause.

    \b
    Example:
      mapreduce pause wc
    """
    open_master(config).pause_job(name)
    click.echo(f"job {name} is paused; `mapreduce resume {name}` continues it")


@click.command()
@click.argument("name")
@config_option
def resume(name: str, config: ClusterConfig) -> None:
    """Continue the paused job NAME.

    \b
    Example:
      mapreduce resume wc
    """
    open_master(config).resume_job(name)
    click.echo(f"job {name} continues")


@click.command()
@click.argument("names", nargs=-1, metavar="NAME...")
@click.option("--output", "with_output", is_flag=True, help="Also delete the output.")
@click.option(
    "--uploads", is_flag=True, help="Also delete the inputs uploaded by `submit` that no job uses."
)
@click.option("--yes", is_flag=True, help="Don't ask for confirmation.")
@config_option
def rm(
    names: tuple[str, ...], with_output: bool, uploads: bool, yes: bool, config: ClusterConfig
) -> None:
    """Remove the jobs NAME: their records, code, side files, logs and history.

    NAME may be a pattern such as 'wc-*'. For a pattern, or more than one NAME, the command asks for
    confirmation. The output is kept unless you give --output. A running job can't be removed: kill
    it first.

    The copies of local inputs that `mapreduce submit` has uploaded are kept, as another `submit`
    may use them. --uploads, with or without a NAME, deletes those that no job uses.

    \b
    Examples:
      mapreduce rm wc
      mapreduce rm 'wc-*' sort --output --yes
      mapreduce rm --uploads
    """
    if not names and not uploads:
        raise click.UsageError("Missing argument 'NAME...'.")
    master = open_master(config)
    if names:
        _remove(master, names, with_output, yes)
    if uploads:
        _delete_uploads(config, master)


def _remove(master: Connection, names: Sequence[str], with_output: bool, yes: bool) -> None:
    matching = _matching(master, names)
    if not matching:
        click.echo("no job matches that name or pattern", err=True)
        return
    if not yes and (len(matching) > 1 or list(names) != matching):
        click.echo("\n".join(matching), err=True)
        what = show.number_of(len(matching), "job") + (" and their output" if with_output else "")
        click.confirm(f"remove {what}?", abort=True, err=True)
    refused = []
    for name in matching:
        try:
            if warning := master.remove_job(name, with_output):
                click.echo(f"warning: {safe_text(warning)}", err=True)
            click.echo(f"job {name} was removed")
        except RequestError as error:
            refused.append(str(error))
    if refused:
        raise RequestError("\n".join(refused))


def _delete_uploads(config: ClusterConfig, master: Connection) -> None:
    from mapreduce.runners.cluster import input_copies  # slow to import

    inputs = [path for record in map(of_reply, master.jobs()) for path in record.inputs]
    with open_store(config) as store:
        deleted = input_copies.delete_unused(store, inputs)
        if path := input_copies.first_foreign(store):
            click.echo(f"kept the files that `submit` did not upload, such as {path!r}", err=True)
    click.echo(f"deleted {show.number_of(deleted, 'uploaded file')} that no job uses")


def _matching(master: Connection, patterns: Iterable[str]) -> list[str]:
    """Expand `patterns` to job names. A pattern without wildcards is returned as it is."""
    matches = [
        [job["name"] for job in master.jobs(name=pattern)]
        if set(pattern) & set("*?[")
        else [pattern]
        for pattern in patterns
    ]
    return list(dict.fromkeys(itertools.chain(*matches)))


@click.command()
@click.argument("worker")
@click.option("--undo", is_flag=True, help="Assign tasks to WORKER again.")
@click.option("--wait", is_flag=True, help="Wait until its running tasks have ended.")
@config_option
def drain(worker: str, undo: bool, wait: bool, config: ClusterConfig) -> None:
    """Assign no further tasks to WORKER, for example before you stop its machine.

    Its running tasks continue. This holds until --undo, or until the worker is restarted.

    \b
    Examples:
      mapreduce drain w2 --wait
      mapreduce drain w2 --undo
    """
    if undo and wait:
        raise RequestError("--wait can't be combined with --undo")
    master = open_master(config)
    master.drain_worker(worker, not undo)
    if undo:
        click.echo(f"worker {worker} gets tasks again")
        return
    click.echo(
        f"worker {worker} gets no further tasks; `mapreduce drain {worker} --undo` reverts this"
    )
    if wait:
        while still_busy(master, [worker]):
            time.sleep(POLL_S)
        click.echo(f"no task is running on worker {worker}")


def still_busy(master: Connection, names: Collection[str]) -> list[dict[str, Any]]:
    """Return the workers in `names` that still run tasks or have not yet begun to drain."""
    workers = [worker for worker in master.workers() if worker["name"] in names]
    return [worker for worker in workers if worker["running"] or not worker["draining"]]
