"""The command `mapreduce cluster`."""

import sys
from pathlib import Path

import click


@click.command(
    short_help="Run a script on all hosts of a Slurm job.",
    context_settings={"allow_interspersed_args": False},
)
@click.argument("command", nargs=-1, required=True)
@click.option(
    "--keep",
    type=click.Path(readable=False, path_type=Path),  # our own check names a foreign owner
    metavar="FOLDER",
    help="Keep finished work in this shared folder, so that jobs with reuse continue next time.",
)
@click.option("--interface", metavar="NAME", help="The network between the hosts, such as ib0.")
def cluster(command: tuple[str, ...], keep: Path | None, interface: str | None) -> None:
    """Start a cluster, run COMMAND once, stop the cluster, and exit with the command's code.

    Under srun the cluster has all hosts of the Slurm job; without Slurm, this machine. The
    command's jobs use it unless they name a runner, a cluster or a number of processes. Paths mean
    what they mean in a local run, so all hosts must share them, and the current folder. See
    docs/guides/slurm.md.

    \b
    Examples:
      srun mapreduce cluster -- python job.py
      srun mapreduce cluster --keep work -- mapreduce run wc.py books/ -o out/ --reuse
    """
    from mapreduce.cluster.allocation import member  # slow to import

    sys.exit(member.run(command, keep, interface))
