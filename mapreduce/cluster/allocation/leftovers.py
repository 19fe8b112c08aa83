"""Temporary files in outputs that their programs could not delete."""

from pathlib import Path

from dynamo.store import MemoryStore
from mapreduce.cluster.allocation.meeting import Meeting
from mapreduce.data.outputs import open_output
from mapreduce.data.outputs.folder import FolderOutput


def note(meeting: Meeting, job: str, output: str, update: str) -> None:
    """Attempts of a failed job may create files after its program has dropped its claim. The master
    deletes them only later, and the next job or the cluster's end may come first."""
    meeting.post("leftovers", job, (output, update))


def remove(meeting: Meeting) -> None:
    for job in meeting.names("leftovers"):
        output, update = meeting.read("leftovers", job)
        open_output("local", output, MemoryStore(), update=update, writer=job).abandon()


def remove_of_dead_programs(meeting: Meeting) -> None:
    """Only this host can tell that they are dead, and a requeued job may continue on others."""
    for job in meeting.names("outputs"):
        if folder := meeting.read("outputs", job):
            FolderOutput(Path(folder)).remove_dead_runs()
