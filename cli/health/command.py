"""The command `mapreduce health`: the cluster's problems, for cron and monitoring systems."""

import click

from dynamo.cli.common_options import json_option
from dynamo.cli.health import diagnosis
from dynamo.cli.health.observation import observe
from dynamo.cli.options import config_option
from dynamo.cli.views import show
from dynamo.config import ClusterConfig

EXIT_CODES = {"ok": 0, "outage": 1, "attention": 3}


@click.command()
@json_option
@config_option
def health(as_json: bool, config: ClusterConfig) -> None:
    """List the problems of the nodes, masters, workers and S3 gateways, each with a remedy.

    The exit code is 0 if all is well, 1 if the cluster can't serve some reads, writes or jobs, and
    3 if it serves but needs attention. The command changes nothing, works with any key file of the
    cluster, and answers within 15 seconds even if servers hang. docs/operating/health.md lists the
    names of the problems.

    \b
    Examples:
      mapreduce health
      mapreduce health --json
    """
    problems = diagnosis.problems(observe(config), config)
    state = problems[0].severity if problems else "ok"
    value = {"state": state, "problems": [problem.as_json() for problem in problems]}
    lines = [f"{problem.severity}: {problem.name}: {problem}" for problem in problems]
    show.answer(as_json, value, lines or ["ok: no problem found"])
    click.get_current_context().exit(EXIT_CODES[state])
