"""The commands of `mapreduce` that create and run jobs on the cluster."""

import contextlib
import glob
import itertools
import pdb
import shlex
import signal
from pathlib import Path
from typing import Any

import click

from dynamo import keyfiles
from dynamo.cli.common_options import details_option, local_files
from dynamo.cli.errors import CommandError, with_notes
from dynamo.cli.jobs import fetching, job_creation, stored_source
from dynamo.cli.jobs.executable_description import PROGRAMS
from dynamo.cli.jobs.job_description import default_name, source_in
from dynamo.cli.jobs.job_options import JobCommand, dry_run_option, reuse_flags
from dynamo.cli.jobs.waiting import Interrupted
from dynamo.cli.options import config_option, open_cluster
from dynamo.cli.views import job_view, show
from dynamo.config import ClusterConfig
from dynamo.errors import DynamoError, RequestError
from dynamo.system import lookup
from mapreduce.cluster import records
from mapreduce.engine.scheduling.tasknames import parse_task
from mapreduce.engine.usercode import secrets
from mapreduce.features.environments.masked_output import data_output, masked_output
from mapreduce.features.report.record import JobRecord, of_reply
from mapreduce.runners.cluster import local_inputs, outages, polling
from mapreduce.terminal import safe_text

trust_option = click.option(
    "--trust", is_flag=True, help="Let another user's job run code and read files on this machine."
)


@click.command(name="new_job", cls=JobCommand)
@click.argument("name")
@click.argument("source", required=False, shell_complete=local_files)
@click.option("--input", "inputs", multiple=True, metavar="/PATH",
              help="A file, folder or glob in the store, a URL, "
                   "scan:PREFIX or keys:PREFIX.")  # fmt: skip
@click.option("-o", "--output", required=True, metavar="/PATH",
              help="A new folder for the result, or keys:PREFIX.")  # fmt: skip
@click.option("--replace", is_flag=True,
              help="Replace the job NAME if there is one and it is not running. Its output "
                   "stays until the new job succeeds with the same --output.")  # fmt: skip
@config_option
def new_job(
    name: str,
    source: str | None,
    inputs: tuple[str, ...],
    output: str,
    replace: bool,
    config: ClusterConfig,
    **options: Any,
) -> None:
    """Create the job NAME, which processes files in the store.

    The job runs the Python file SOURCE or, without SOURCE, the programs --mapper and --reducer,
    which can be in any language.

    The job is checked now; `mapreduce run_job NAME` starts it, and `mapreduce submit` does both.

    SOURCE defines either classes such as MyMapper and MyReducer, or a complete job named `job`.
    That is `job = Job(...)`, a pipeline such as `job = Dataset.read().map(...)`, or a function that
    returns a Job or a Dataset. The function's parameters, as in `def job(rounds: int = 10)`, are
    given with --set.

    A mapper program reads lines from stdin and writes lines `key TAB value` to stdout. A reducer
    program reads these lines, sorted by key. Without --reducer or --reducers, only the mapper
    program runs. Files named in the programs' command lines are sent with the job.

    If SOURCE is an absolute path but not a local file, it is taken from the store. For safety, such
    a file is never run on this machine, so it must define classes and not `job`.

    \b
    Examples:
      mapreduce new_job wc examples/wordcount.py --input /books --output /out/wc --reducers 4
      mapreduce new_job wc /src/wordcount.py --input /books -o /out/wc
      mapreduce new_job pr examples/pagerank.py --input /links --output /out/pr --set rounds=10
      mapreduce new_job wc --mapper ./map.awk --reducer ./sum.awk --input /books --output /out/wc
    """
    if source is None and name.endswith(".py") and not any(map(options.get, PROGRAMS)):
        example = shlex.join(["mapreduce", "new_job", default_name(Path(name), options), name])
        raise click.UsageError(f"the job's NAME is missing before the file, as in `{example} ...`")
    path = source_in([source] if source else [], options)
    if source and path is None:
        raise RequestError(
            f"{source!r} is not a Python file; with --mapper or --reducer, pass inputs with --input"
        )
    cluster = open_cluster(config)
    resolved = stored_source.local_or_stored(cluster.store, path)
    try:
        job = job_creation.described(
            cluster, name, resolved, inputs, output, options, replace=replace
        )
        job_creation.upload(job)
        job.create()
    except RequestError as error:
        for input_path in (*inputs, *(own for _, own in options["own_inputs"])):
            _suggest_upload(error, input_path)
        raise
    click.echo(f"job {name} is ready; start it with `mapreduce run_job {name} --wait`")


def _suggest_upload(error: RequestError, input_path: str) -> None:
    """Add a note to an error about an input, if that input is on this machine."""
    is_named = any(repr(form) in str(error) for form in (input_path, input_path.rstrip("/")))
    if is_named and any(glob.iglob(input_path)):  # noqa: PTH207
        # A glob is left unquoted, so that the shell expands it.
        local = shlex.quote(input_path) if lookup.exists(Path(input_path)) else input_path
        error.add_note(
            f"{input_path} is on this machine: store it with `dynamo put -r {local} /NAME` and "
            "give --input /NAME, or use `mapreduce submit`, which uploads local inputs"
        )


@click.command(name="run_job")
@click.argument("name")
@click.option("--wait", is_flag=True, help="Show progress until the job ends, then a summary.")
@details_option
@click.option("--update", is_flag=True,
              help="Recreate the job from its current code first.")  # fmt: skip
@reuse_flags
@dry_run_option
@trust_option
@config_option
def run_job(
    name: str,
    wait: bool,
    details: bool,
    update: bool,
    dry_run: bool,
    trust: bool,
    config: ClusterConfig,
    **reuse: bool,
) -> None:
    """Start the job NAME. A job that failed or was killed starts again.

    The job runs the code that it was created with. If its source, programs, modules or side files
    have changed since, the command reports that and still runs the old ones. With --update it runs
    the new ones, with the same inputs, output and options; a job that has succeeded runs again too,
    and its output is replaced when the new run succeeds. Local inputs stay as they were uploaded;
    `submit --replace` uploads the current files.

    The --reuse options apply only to this run. A job that was created with --reuse always reuses
    finished work.

    With --wait, Ctrl-C stops waiting, and the job continues; press it again to be asked whether to
    kill the job.

    \b
    Examples:
      mapreduce run_job wc --wait
      mapreduce run_job wc --wait --update
      mapreduce run_job wc --update --reuse --dry-run
    """
    cluster = open_cluster(config)
    if update and not trust:
        record = of_reply(cluster.master.job_status(name))
        _check_own(
            record, "--update would run and upload the files on this machine that the job names"
        )
    reuse_options = [option for option, is_given in reuse.items() if is_given]
    if dry_run:
        job_creation.check_local_source(cluster, name, "--dry-run")
    if dry_run and update:
        job = job_creation.described_again(cluster, name)
        job.spec = records.with_reuse(job.spec, reuse_options)
        job_creation.upload(job)
        _print_preview(job.preview())
        return
    if dry_run:
        _print_preview(cluster.master.preview_run(name, reuse_options))
        return
    prepare = job_creation.updated if update else job_creation.unchanged
    start = prepare(cluster, name, reuse_options)
    if wait:
        job_creation.run_and_wait(cluster, name, details, start)
        return
    start(outages.never)
    click.echo(f"job {name} is running; `mapreduce status {name}` shows its progress")


def _print_preview(lines: list[str]) -> None:
    click.echo(safe_text("\n".join(lines)))


@click.command()
@click.argument("name")
@click.argument("task")
@click.option("--limit", type=click.IntRange(1), help="Stop after this many output pairs.")
@click.option("--pdb", "debug", is_flag=True, help="Open a debugger where the job's code raises.")
@trust_option
@config_option
def replay(
    name: str, task: str, limit: int | None, debug: bool, trust: bool, config: ClusterConfig
) -> None:
    """Rerun TASK of the job NAME's latest run in this process, and print its output pairs.

    TASK is named as in the job's errors and logs: map-00003, or 2/map-00003 in the second step. The
    task reads its input from the store and changes nothing there. Before a reduce task, all map
    tasks of its step run again here.

    \b
    Examples:
      mapreduce replay wc map-00003
      mapreduce replay wc map-00003 --pdb
    """
    from mapreduce.executor.child import describe
    from mapreduce.runners.cluster.replay import replay as pairs_of
    from mapreduce.runners.cluster.replay import variables_here

    cluster = open_cluster(config)
    record = of_reply(cluster.master.job_status(name))
    job_creation.check_local_source(cluster, name, "replay runs code on this machine, so it")
    if not trust:
        _check_own(record, "replay runs its code in this process, with your key")
    task_name = parse_task(task)
    count = 0
    if record.steps > 1 and "/" not in task:
        click.echo(
            f"replaying {task} of step 1; for the same task in step 2, write 2/{task}", err=True
        )
    env: dict[str, str] = {}
    try:
        with data_output() as output:
            env = variables_here(records.read_spec(cluster.store, record.name)[0])
            # Secrets are masked only inside this block, so the debugger's output is not filtered.
            with (
                masked_output(env),
                contextlib.closing(pairs_of(cluster.store, record, task_name)) as pairs,
            ):
                for key, value in itertools.islice(pairs, limit):
                    click.echo(f"{_shown(key)}\t{_shown(value)}", output)
                    count += 1
    except DynamoError as error:
        message = secrets.masked_error(with_notes(str(error), error), env)
        raise CommandError(
            message, exit_code=2 if isinstance(error, RequestError) else 1
        ) from error
    except Exception as error:
        here = error.__traceback__
        click.echo(safe_text(describe(error.with_traceback(here and here.tb_next), env)), err=True)
        if debug:
            # The debugger handles Ctrl-C itself.
            signal.signal(signal.SIGINT, signal.default_int_handler)
            pdb.post_mortem(error.__traceback__)
        raise CommandError(
            f"task {task} of job {name} raised this error after {show.number_of(count, 'pair')}"
        ) from error
    returned = show.number_of(count, "pair")
    click.echo(f"task {task} of job {name} returned {returned} without an error", err=True)


def _check_own(record: JobRecord, danger: str) -> None:
    """Raise if a job belongs to another user. `danger` explains the risk in the message."""
    if job_view.owner(record) not in ("", keyfiles.person()):
        raise RequestError(
            f"job {record.name} belongs to {record.owner}, and {danger}; add --trust if you "
            "accept that"
        )


def _shown(value: Any) -> str:
    """Format a key or value for printing, decoding the bytes that external programs emit."""
    return value.decode(errors="backslashreplace") if isinstance(value, bytes) else str(value)


# mapreduce submit --------------------------------------------------------------------------------


@click.command(cls=JobCommand)
@click.argument("words", nargs=-1, metavar="[SOURCE] INPUT...", shell_complete=local_files)
@click.option(
    "--input",
    "stored",
    multiple=True,
    metavar="/PATH",
    help="An additional input in the store or at a URL, as for new_job.",
)
@click.option(
    "-o",
    "--output",
    required=True,
    metavar="/PATH",
    help="A new folder in the store, a URL, or keys:PREFIX, for the result.",
)
@click.option("--name", help="The name of the job.  [default: SOURCE's name without .py]")
@click.option(
    "--replace",
    is_flag=True,
    help="Replace the job of that name if there is one and it is not running. Its output stays "
    "until the new job succeeds with the same --output.",
)
@click.option(
    "--fetch",
    type=click.Path(path_type=Path),
    metavar="DIR",
    help="Download the output into a new local folder.",
)
@details_option
@dry_run_option
@config_option
def submit(
    words: tuple[str, ...],
    stored: tuple[str, ...],
    output: str,
    name: str | None,
    replace: bool,
    fetch: Path | None,
    details: bool,
    dry_run: bool,
    config: ClusterConfig,
    **options: Any,
) -> None:
    """Run a job on the cluster, over local files or files in the store, and wait for it to end.

    The job runs the Python file SOURCE or, without SOURCE, the programs --mapper and --reducer.

    INPUT is a local file, folder or glob, a path in the store, which begins with /, or a URL. An
    absolute path that exists both on this machine and in the store is refused. scan:PREFIX reads
    keys in the store, which may change during the job. If they may have siblings, use
    scan-siblings:PREFIX or scan-newest:PREFIX. keys:PREFIX reads a small set of keys in order;
    these must not change.

    Relative paths that SOURCE itself names as inputs are local too. SOURCE may be in the store, as
    for new_job.

    Each local file is uploaded to /uploads/DIGEST/NAME, where DIGEST is computed from its contents.
    So only new and changed files are uploaded, and a changed file gets a new path. The copies
    stay until `mapreduce rm --uploads`, which deletes those that no job uses. --dry-run
    uploads them too, but creates no job.

    Ctrl-C stops waiting, and the job continues; press it again to be asked whether to kill the job.

    \b
    Examples:
      mapreduce submit examples/wordcount.py book.txt -o /out/wc --fetch counted/
      mapreduce submit examples/wordcount.py book.txt -o /out/wc --fetch counted/ --replace --reuse
      mapreduce submit examples/wordcount.py /books -o /out/all --name all --reducers 4
      mapreduce submit --mapper ./map.awk --reducer ./sum.awk books/ -o /out/sums
    """
    source = source_in(words, options)
    name = name or default_name(source, options)
    if fetch:
        fetching.check(output, fetch, replace)
    cluster = open_cluster(config)
    resolved = stored_source.local_or_stored(cluster.store, source)
    if dry_run and isinstance(resolved, stored_source.StoredSource):
        raise stored_source.refusal(resolved.path, "--dry-run")
    inputs = words if source is None else words[1:]
    local = local_inputs.select_local(
        cluster.store, [*inputs, *(path for _, path in options["own_inputs"])]
    )
    job = job_creation.described(
        cluster, name, resolved, inputs + stored, output, options, local, replace
    )
    # The master does not check a dry run. With local inputs, `upload` does this check.
    if not job.local.paths:
        job.check()
    job_creation.upload(job)
    if dry_run:
        _print_preview(job.preview())
        return
    try:
        record = job_creation.run_and_wait(cluster, name, details, job.start)
        if fetch:
            fetching.fetch(cluster, record, fetch, replace)
    except (RequestError, polling.RunReplaced):
        raise  # fetching later would not help
    except (Interrupted, CommandError, DynamoError, OSError):
        if fetch:
            command = shlex.join(["dynamo", "get", "-r", output, "-o", str(fetch)])
            click.echo(f"once job {name} has succeeded, `{command}` fetches its output", err=True)
        raise
