"""The command `mapreduce`: starts and stops a cluster, and runs jobs on it or on this machine."""

import click

from dynamo.cli.common_options import CONTEXT_SETTINGS
from dynamo.cli.errors import CommandGroup
from dynamo.cli.version import version_option


@click.group(cls=CommandGroup, context_settings=CONTEXT_SETTINGS)
@version_option
def main() -> None:
    """MapReduce on a replicated key-value store.

    \b
    Try, in a checkout:
      mapreduce up
      mapreduce submit examples/wordcount.py docs/ -o /out/wc --reducers 4
      mapreduce output wordcount
      mapreduce down

    \b
    Without a cluster:
      mapreduce run examples/wordcount.py README.md -o out/

    The exit code is 0 on success, 1 if the cluster or the job failed or you pressed Ctrl-C, 2 for
    an error in the command or its input, and 128 + N if another signal N ended the command.
    """


main.add_section(
    "Run jobs",
    ("run", "jobs.run:run", "Run a job on this machine or on Spark. Needs no cluster.ini."),
    ("submit", "jobs.submit:submit", "Upload inputs, run a job, and fetch its output."),
    ("new_job", "jobs.submit:new_job", "Create a job on the cluster, without starting it."),
    ("run_job", "jobs.submit:run_job", "Start a job."),
    ("status", "jobs.control:status", "Show the progress of a job, or the cluster's servers."),
    ("output", "jobs.output:output", "Print the result of a job."),
    ("kill_job", "jobs.control:kill_job", "Kill a job, or restart one of its tasks."),
    ("examples", "jobs.examples:examples", "List the examples, or print one."),
)
main.add_section(
    "Start and stop a cluster",
    ("init", "cluster.init:init", "Write a cluster.ini for a new cluster."),
    ("up", "cluster.up_down:up", "Start the servers in cluster.ini."),
    ("down", "cluster.up_down:down", "Stop the servers that `up` started."),
    ("health", "health.command:health", "List the cluster's problems, for cron and monitoring."),
    ("restart", "cluster.restart.command:restart", "Restart the servers host by host."),
    (
        "cluster",
        "cluster.allocation:cluster",
        "Run a command with a temporary cluster, for example in a Slurm job.",
    ),
    ("keys", "cluster.keys:keys_group", "Manage the keys that give access to the cluster."),
)
main.add_section(
    "Inspect and manage jobs",
    ("jobs", "jobs.control:jobs", "List jobs."),
    ("logs", "jobs.control:logs", "Print what a job's tasks wrote to stdout and stderr."),
    ("history", "jobs.control:history", "Show past runs of a job, with the time of each task."),
    ("ui", "ui.command:ui", "Show the cluster and its jobs in a browser."),
    ("replay", "jobs.submit:replay", "Rerun one task on this machine, to debug it."),
    ("pause", "jobs.control:pause", "Pause a job."),
    ("resume", "jobs.control:resume", "Continue a paused job."),
    ("rm", "jobs.control:rm", "Remove jobs and their logs and history."),
    ("cache", "jobs.cache:cache", "List or clear the finished work that is kept for reuse."),
)
main.add_section(
    "Single servers",
    ("scoreboard", "cluster.scoreboard:scoreboard", "Show the state of each worker and node."),
    ("drain", "jobs.control:drain", "Assign no further tasks to a worker."),
    ("master", "cluster.master:master", "Run a master."),
    ("worker", "cluster.worker:worker", "Run a worker."),
    (
        "json",
        "jobs.json_commands:json_group",
        "Run servers that use a simple JSON protocol: see docs/origins/json-protocol.md.",
    ),
)


if __name__ == "__main__":
    main(prog_name="mapreduce")
