"""The messages of the JSON master and worker. Each is one JSON object on its own connection.

    register, register_ack           worker -> master -> worker   TCP
    new_master_job                   client -> master             TCP
    new_worker_job, new_sort_job     master -> worker             TCP
    status                           worker -> master             TCP
    heartbeat                        worker -> master             UDP, the master's port - 1
    shutdown                         client -> master -> worker   TCP

Messages have exactly the keys of the specification, in its order. A received message may have other
keys, which are ignored, but must have all of these with the right types: a port is a number, not a
string. The specification is the course project "Make MapReduce Great Again" (see
docs/origins/json-protocol.md).
"""

import posixpath
from typing import Annotated

import msgspec
from msgspec import UNSET, Meta, UnsetType

from mapreduce.errors import JobError

Port = Annotated[int, Meta(ge=1, le=65535)]
Pid = Annotated[int, Meta(ge=0)]
Count = Annotated[int, Meta(ge=1, le=100_000)]
"""A number of tasks. The limit protects the master's memory from a typing error."""
Path = Annotated[str, Meta(min_length=1)]

FINISHED = "finished"


class NotAMessage(JobError):
    """The received data is not a message."""


class Incomplete(NotAMessage):
    """The received data is not a complete JSON value. More data may complete it."""


class Message(msgspec.Struct, frozen=True, tag_field="message_type"):
    """The base of all messages."""


class Register(Message, frozen=True, tag="register"):
    """A worker's announcement that it listens at this address and is ready for tasks."""

    worker_host: Path
    worker_port: Port
    worker_pid: Pid


class RegisterAck(Message, frozen=True, tag="register_ack"):
    """The master has registered the worker, which now begins to send heartbeats."""

    worker_host: Path
    worker_port: Port
    worker_pid: Pid


class NewMasterJob(Message, frozen=True, tag="new_master_job"):
    """A client's request that the master run a MapReduce job."""

    input_directory: Path
    output_directory: Path
    mapper_executable: Path
    reducer_executable: Path
    num_mappers: Count
    num_reducers: Count


class NewWorkerJob(Message, frozen=True, tag="new_worker_job"):
    """A map or reduce task: run the executable once for each input file."""

    input_files: list[str]
    executable: Path
    output_directory: Path
    worker_pid: Pid

    @property
    def outputs(self) -> list[str]:
        """One output file for each input file, with the same name.

        >>> NewWorkerJob(input_files=["in/a.txt"], executable="map.py",
        ...              output_directory="var/job-0/mapper-output", worker_pid=7).outputs
        ['var/job-0/mapper-output/a.txt']
        """
        return [f"{self.output_directory}/{posixpath.basename(f)}" for f in self.input_files]


class NewSortJob(Message, frozen=True, tag="new_sort_job"):
    """A sort task: write the lines of all input files to one file, sorted by their bytes."""

    input_files: list[str]
    output_file: Path
    worker_pid: Pid

    @property
    def outputs(self) -> list[str]:
        return [self.output_file]


Task = NewWorkerJob | NewSortJob
"""A task, as the master sends it to a worker."""


class Status(Message, frozen=True, kw_only=True, tag="status"):
    """A worker's report that it has finished a task.

    Map and reduce tasks report `output_files`, and sort tasks report `output_file`. The master
    accepts either field for any task.
    """

    output_files: list[str] | UnsetType = msgspec.field(default=UNSET)
    output_file: str | UnsetType = msgspec.field(default=UNSET)
    status: str
    worker_pid: Pid

    def __post_init__(self) -> None:
        if self.output_files is UNSET and self.output_file is UNSET:
            raise ValueError("it has neither output_files nor output_file")

    @property
    def outputs(self) -> list[str]:
        """The task's output files, taken from `output_files` or `output_file`.

        >>> Status(output_file="a", status="finished", worker_pid=7).outputs
        ['a']
        """
        if not isinstance(self.output_files, UnsetType):
            return self.output_files
        return [self.output_file] if isinstance(self.output_file, str) else []


class Heartbeat(Message, frozen=True, tag="heartbeat"):
    """A worker's periodic signal that it is alive."""

    worker_pid: Pid


class Shutdown(Message, frozen=True, tag="shutdown"):
    """The master and all workers should exit."""


AnyMessage = (
    Register
    | RegisterAck
    | NewMasterJob
    | NewWorkerJob
    | NewSortJob
    | Status
    | Heartbeat
    | Shutdown
)
_DECODER = msgspec.json.Decoder(AnyMessage)


def encode(message: Message) -> bytes:
    """Encode a message as JSON, without a newline.

    >>> encode(Heartbeat(worker_pid=7))
    b'{"message_type":"heartbeat","worker_pid":7}'
    """
    return msgspec.json.encode(message)


def decode(data: bytes | bytearray) -> AnyMessage:
    """Decode a message.

    Raise `Incomplete` if `data` is not complete JSON, and `NotAMessage` if it is JSON but not a
    valid message.

    >>> decode(b'{"message_type": "heartbeat", "worker_pid": 7}')
    Heartbeat(worker_pid=7)
    >>> decode(b'[]')
    Traceback (most recent call last):
    mapreduce.jsonwire.messages.NotAMessage: Expected `object`, got `array`: b'[]'
    """
    try:
        message: AnyMessage = _DECODER.decode(data)
        return message
    except msgspec.ValidationError as error:
        raise NotAMessage(f"{error}: {_beginning(data)}") from None
    except (msgspec.DecodeError, UnicodeDecodeError) as error:
        raise Incomplete(f"{error}: {_beginning(data)}") from None


def _beginning(data: bytes | bytearray) -> str:
    shown = repr(bytes(data[:80]))
    return shown if len(data) <= 80 else f"{shown}... ({len(data):,} bytes)"
