"""`EngineState`, the private part of a task's `Context`."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from mapreduce.columns.known_types import KnownTypes
from mapreduce.columns.sightings import Sighting


@dataclass(kw_only=True, eq=False, repr=False)
class EngineState:
    """What the engine and the operations of a `Dataset` share during one task attempt."""

    measured: Callable[[], float] | None = None
    """Returns the progress measured by the engine."""
    waited_s: Callable[[], float] = float
    """Returns how long all calls of the attempt have waited for rate limits."""
    find_file: Callable[[str], Path] | None = None
    """Implements `Context.file`."""
    find_broadcast: Callable[..., Mapping[Any, tuple[Any, ...]]] | None = None
    """Implements `Context.broadcast`."""
    write_named: Callable[[str, Any, Any], None] | None = None
    """Implements `Context.emit` for named outputs."""
    emitted: list[tuple[Any, Any]] = field(default_factory=list)
    """Emitted pairs that the caller of the user's method has not collected yet."""
    where: Callable[[bool], str] | None = None
    """Describes the running user method for errors; with True, also its record."""
    is_async: bool = False
    """True once the engine has found the task's mapper to be async."""
    warnings: list[str] = field(default_factory=list)
    """Warnings for the user, from the engine and from `Dataset` operations."""
    sightings: dict[str, Sighting] = field(default_factory=dict)
    """Which of the fields that SQL expressions name the task has seen."""
    reader_drops: int | None = None
    """How many bad records a `Dataset.read` has dropped, or None if it never does."""
    input_types: KnownTypes = field(default_factory=KnownTypes)
    """The column types of what the task has read so far."""
    returned_types: KnownTypes = field(default_factory=KnownTypes)
    """The column types of the tables that the user's code has returned so far."""
    output_types: KnownTypes | None = None
    """The column types of the task's output, if tracked, as they are for a `Dataset`."""
    stores_columns: bool = False
    """True if only this program reads the task's pickled output, so rows can be in columns."""
    memory_bytes: int = 256 << 20
    """How much the task may buffer before it spills to disk, as set on the `Job`."""
    reasons_for_rows: set[str] = field(default_factory=set)
    """The reasons why this task had to convert a `Dataset`'s Arrow tables to rows."""
    rejecting_all: set[str] = field(default_factory=set)
    """The operations of a `Dataset` that have rejected all their items in this task."""
    gate_at: Callable[[int], Callable[[Any], bool]] | None = None
    """Returns the item filter for a position (from 1) in a `Dataset`'s operation chain.

    The filters implement `skip_bad_records`. This field is None if the attempt processes all items.
    """
    hide_secrets: Callable[[str], str] = str
    """Removes the values of the job's `env` from an error message."""
