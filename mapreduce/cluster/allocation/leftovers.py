"""Deletes the temporary files that failed jobs and dead programs leave in output folders."""

from pathlib import Path

from dynamo.store import MemoryStore
from mapreduce.cluster.allocation.rendezvous import Rendezvous
from mapreduce.data.outputs import open_output
from mapreduce.data.outputs.folder import FolderOutput


def note(meeting: Rendezvous, job: str, output: str, update: str) -> None:
    """Record the output of a failed job, so that `remove` can delete its temporary files later.

    Running attempts may still create files after the job's program has released the output. The
    master deletes them eventually, but the next job or the cluster's end may come first.
    """
    meeting.post("leftovers", job, (output, update))


def remove(meeting: Rendezvous) -> None:
    for job in meeting.names("leftovers"):
        output, update = meeting.read("leftovers", job)
        open_output("local", output, MemoryStore(), update=update, writer=job).abandon()


def remove_of_dead_programs(meeting: Rendezvous) -> None:
    """Delete the temporary files that programs which have died left in their output folders.

    Only this host can tell that they are dead, and a requeued Slurm job may run on other hosts.
    """
    for job in meeting.names("outputs"):
        if folder := meeting.read("outputs", job):
            FolderOutput(Path(folder)).remove_dead_runs()
