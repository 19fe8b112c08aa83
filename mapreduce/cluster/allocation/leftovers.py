"""Attempts of a failed job may create files after its program has cleaned up and dropped its claim.
The master deletes them only later, and the next job or the cluster's end may come first."""

from dynamo.store import MemoryStore
from mapreduce.cluster.allocation.meeting import Meeting
from mapreduce.data.outputs import open_output


def note(meeting: Meeting, job: str, output: str, update: str) -> None:
    meeting.post("leftovers", job, (output, update))


def remove(meeting: Meeting) -> None:
    for job in meeting.names("leftovers"):
        output, update = meeting.read("leftovers", job)
        open_output("local", output, MemoryStore(), update=update, writer=job).abandon()
