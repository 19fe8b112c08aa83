"""Actions of the JSON master and worker, and events that are not messages.

`Master.handle(event, now)` and `Worker.handle(event)` return a list of actions. The drivers in
`processes` carry them out in order. Times are in seconds.
"""

import msgspec

from mapreduce.jsonwire.messages import AnyMessage, Task


class Action(msgspec.Struct, frozen=True):
    """The base class of the side effects that the master or worker asks its driver to perform."""


class Send(Action, frozen=True):
    """Send a message on a new connection, after earlier messages to the same address."""

    host: str
    port: int
    message: AnyMessage
    timeout_s: float
    """How long to retry while nothing listens at the address. Then `Undelivered` is reported."""


class Drop(Action, frozen=True):
    """Discard the undelivered messages to an address."""

    host: str
    port: int


class Report(Action, frozen=True):
    """Print a line for the user."""

    text: str


class Stop(Action, frozen=True):
    """End the process."""

    flush_s: float = 0.0
    """The maximum time to wait for queued messages to be sent before exiting."""


# Actions of the master ----------------------------------------------------------------------------


class MakeFolders(Action, frozen=True):
    folders: list[str]


class ListInput(Action, frozen=True):
    """List the files of a folder. The result is `InputListed` or `FilesFailed`."""

    job: int
    folder: str
    executables: tuple[str, ...] = ()
    """The job's executables. `InputListed.lacking` reports those that can't be found."""


class Group(Action, frozen=True):
    """Merge `sorted_files`, and distribute their lines by key to the reducers' files, `groups`.

    The result is `FilesDone` or `FilesFailed`.
    """

    job: int
    sorted_files: list[str]
    groups: list[str]
    scratch: str
    """A folder for temporary files."""
    mapped_files: list[str] = []
    """The inputs of the sort tasks, which are only checked for `FilesDone.missing`."""


class CopyOutput(Action, frozen=True):
    """Copy files into a folder. The result is `FilesDone` or `FilesFailed`."""

    job: int
    files: list[str]
    folder: str


# Actions of the worker ----------------------------------------------------------------------------


class BeginHeartbeats(Action, frozen=True):
    """Send a heartbeat now, and further ones at regular intervals."""


class Perform(Action, frozen=True):
    """Run a task. The result is `Performed`."""

    task: Task


class Abandon(Action, frozen=True):
    """Kill the running task, if there is one."""


# Events -------------------------------------------------------------------------------------------


class Event(msgspec.Struct, frozen=True):
    """A local event, as opposed to a received message."""


AnyEvent = AnyMessage | Event
"""Any input of the master's or worker's state machine: a received message or a local event."""


class Tick(Event, frozen=True):
    """A timer event, which lets the master notice missed heartbeats while nothing else happens."""


class Undelivered(Event, frozen=True):
    """A message could not be delivered within its timeout."""

    host: str
    port: int
    error: str


class InputListed(Event, frozen=True):
    job: int
    files: list[str]
    """The sorted paths of the input files, including their folder."""
    lacking: tuple[str, ...] = ()
    """Executables that the master can't find."""


class FilesDone(Event, frozen=True):
    job: int
    missing: tuple[str, ...] = ()
    """Files that a worker has reported as finished but not written. They count as empty."""
    older: tuple[str, ...] = ()
    """Files in the output folder that have names like the job's output, but are not part of it."""


class FilesFailed(Event, frozen=True):
    job: int
    error: str


class Performed(Event, frozen=True):
    """The worker has finished this task, with or without errors."""

    task: Task


class MasterGone(Event, frozen=True):
    """The master that acknowledged this worker has exited. Another may listen at its port."""
