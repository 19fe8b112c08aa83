"""The command `mapreduce cluster`."""

import sys
from pathlib import Path

import click


@click.command(
    short_help="Run a command with a temporary cluster, for example in a Slurm job.",
    context_settings={"allow_interspersed_args": False},
)
@click.argument("command", nargs=-1, required=True)
@click.option(
    "--keep",
    # click's readability check is off, because our own error also names the folder's owner.
    type=click.Path(readable=False, path_type=Path),
    metavar="FOLDER",
    help="Keep finished work in this shared folder, so that later jobs with --reuse can skip it.",
)
@click.option("--interface", metavar="NAME", help="The network interface to use, such as ib0.")
def cluster(command: tuple[str, ...], keep: Path | None, interface: str | None) -> None:
    """Start a cluster, run COMMAND once, stop the cluster, and exit with the command's code.

    Under srun, the cluster spans all hosts of the Slurm job. Without Slurm, it runs on this
    machine. The jobs of COMMAND use the cluster unless they specify a runner, another cluster or a
    number of processes. Paths are local paths, so they and the current folder must be on a file
    system that all hosts share. See docs/guides/slurm.md.

    \b
    Examples:
      srun mapreduce cluster -- python job.py
      srun mapreduce cluster --keep work -- mapreduce run wc.py books/ -o out/ --reuse
    """
    from mapreduce.cluster.allocation import member  # slow to import

    sys.exit(member.run(command, keep, interface))
