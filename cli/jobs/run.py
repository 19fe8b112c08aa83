"""The command `mapreduce run`: runs a job without our cluster."""

from typing import Any

import click

from dynamo.cli.common_options import details_option, local_files
from dynamo.cli.jobs.job_options import JobCommand, dry_run_option, name_value_pairs
from dynamo.errors import RequestError
from mapreduce.executor.templates import early
from mapreduce.terminal import safe_text


@click.command(cls=JobCommand)
@click.argument("inputs", nargs=-1, metavar="[SOURCE] INPUT...", shell_complete=local_files)
@click.option("-o", "--output", required=True, metavar="DIR", help="A new folder for the result.")
@click.option(
    "--runner",
    type=click.Choice(["local", "inline", "spark"]),
    help="Where the tasks run. local: in several processes on this machine; inline: in this "
    "process, for a debugger; spark: on Apache Spark.  [default: local]",
)
@click.option(
    "--limit", type=click.IntRange(1), help="With --runner inline: map at most this many records."
)
@click.option(
    "--processes",
    type=click.IntRange(1),
    help="Number of processes.  [default: one per CPU, if memory allows]",
)
@click.option(
    "--master",
    metavar="URL",
    help="With --runner spark: the master URL, as for spark-submit, such as local[4] or "
    "spark://HOST:7077.  [default: as in Spark's configuration, else this machine]",
)
@click.option(
    "--conf",
    "settings",
    multiple=True,
    metavar="NAME=VALUE",
    callback=name_value_pairs,
    help="With --runner spark: a Spark setting, as for spark-submit.",
)
@details_option
@dry_run_option
def run(
    inputs: tuple[str, ...],
    output: str,
    runner: str | None,
    limit: int | None,
    processes: int | None,
    master: str | None,
    settings: dict[str, str],
    details: bool,
    dry_run: bool,
    **options: Any,
) -> None:
    """Run a job over local files, on this machine.

    The job runs the Python file SOURCE or, without SOURCE, the programs --mapper and --reducer,
    which can be in any language. `mapreduce new_job --help` says what SOURCE must define, and what
    the programs read and write.

    INPUT is a file, a folder, a pattern such as 'books/*.txt', a URL, or - for standard input. The
    same SOURCE runs on a cluster unchanged: see `mapreduce submit`.

    With --runner spark the job runs on Apache Spark, on this machine or on a Spark cluster.

    \b
    Examples:
      mapreduce run examples/wordcount.py book.txt -o out/
      mapreduce run wc.py books/ -o out2/ --reuse
      python -P -m pdb -m mapreduce run wc.py book.txt -o out/ --runner inline --limit 100
      mapreduce run --mapper ./map.awk --reducer 'uniq -c' book.txt -o out/
      mapreduce run wc.py s3://books/ -o s3://out/wc --runner spark --master spark://host:7077
    """
    if limit and runner != "inline":
        raise RequestError("--limit needs --runner inline")
    if (master or settings) and runner != "spark":
        raise RequestError("--master and --conf need --runner spark")
    if processes and runner == "spark":
        raise RequestError("--processes is for this machine; for Spark use --master 'local[N]'")
    if not dry_run:
        early.start_template(runner, has_env=bool(options.get("env")))
    # These modules are imported only now, so that the template process starts meanwhile.
    from dynamo.cli.jobs import executable_description, job_description
    from dynamo.cli.views import job_view
    from mapreduce.data.inputs import url_variables
    from mapreduce.engine.usercode.isolation.working_folder import current_folder
    from mapreduce.features.report.record import of_summary
    from mapreduce.runners import dispatch
    from mapreduce.runners.local import pipes
    from mapreduce.runners.local import runner as local

    source = job_description.source_in(inputs, options)
    if source is not None:
        inputs = inputs[1:]
    name = job_description.default_name(source, options)
    click.get_current_context().with_resource(pipes.sharing_copies())
    spec, code = job_description.describe(
        name, source, inputs, output, folder=current_folder(), **options
    )
    executable_description.check_here(spec)
    if dry_run:
        if runner == "inline":
            raise RequestError("--dry-run needs the runner local or spark")
        with url_variables.using_env(spec.env), pipes.copied(spec, progress=True) as spec:
            for line in local.preview(spec, code, can_skip_tasks=runner != "spark"):
                click.echo(safe_text(line))
        return
    own: dict[str, Any] = {"limit": limit, "master": master, "settings": settings}
    result = dispatch.run_with(runner, spec, code, progress=True, processes=processes, **own)
    for line in job_view.at_the_end(of_summary(result.summary, output), details):
        click.echo(safe_text(line), err=True)
