"""Passes the `logging` records of tasks to the handlers of their program.

Each task process appends its records to its own file in a private folder, because appends from
several hosts to one file could mix. The program reads these files while it waits for the job.

A module that configures logging gives each task process copies of the program's handlers. These
copies are skipped, so that every record is written once, and by one process.
"""

import base64
import contextlib
import json
import logging
import os
import pickle
import sys
import tempfile
from collections import Counter
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any, NamedTuple

from mapreduce.engine.processes.inheritance import allocation
from mapreduce.engine.usercode.secrets import masked

_STANDARD_FIELDS = vars(logging.makeLogRecord({})).keys() - {"msg", "exc_text", "stack_info"}
"""The attributes of a record that contain no text from the user's code."""


class Destination(NamedTuple):
    folder: str
    handlers: dict[str, set[tuple[str, str]]]
    """The program's handlers, as `_described`, by the name of their logger."""


class Receiver:
    """Reads the tasks' files in the program, and passes their records to its handlers."""

    def __init__(self) -> None:
        self._folder: Path | None = None
        self._offsets: Counter[Path] = Counter()

    @contextlib.contextmanager
    def listening(self) -> Iterator[Destination | None]:
        """Yield where tasks must write during the block, or None if the program has no handler."""
        handlers: dict[str, set[tuple[str, str]]] = {}
        for logger in _loggers():
            for handler in logger.handlers:
                if type(handler) is not logging.NullHandler:
                    handlers.setdefault(logger.name, set()).add(_described(handler))
        if not handlers:
            yield None
            return
        with tempfile.TemporaryDirectory(prefix="mapreduce-logs-", dir=allocation()) as folder:
            self._folder = Path(folder)
            try:
                yield Destination(folder, handlers)
            finally:
                self.receive()
                self._folder = None

    def receive(self) -> None:
        """Pass the records that have arrived since the last call to the handlers."""
        for path in self._folder.iterdir() if self._folder else ():
            with path.open("rb") as file:
                file.seek(self._offsets[path])
                end = os.fstat(file.fileno()).st_size  # Tasks may write faster than this reads.
                while self._offsets[path] < end and (line := file.readline()).endswith(b"\n"):
                    self._offsets[path] += len(line)
                    _handle(*_decoded(line))


def _handle(record: logging.LogRecord, applied: list[str]) -> None:
    """Do what `Logger.handle` does, but skip the filters that the task has `applied` already."""
    logger, others = logging.getLogger(record.name), logging.Filterer()
    for rule in logger.filters:
        if (name := _name_of(rule)) in applied:
            applied.remove(name)  # The program may have added another filter of the same class.
        else:
            others.filters.append(rule)
    if not logger.disabled and (result := others.filter(record)):
        logger.callHandlers(result if isinstance(result, logging.LogRecord) else record)


def _name_of(rule: object) -> str:
    return str(getattr(rule, "__qualname__", type(rule).__qualname__))


@contextlib.contextmanager
def sent_to(destination: Destination, env: Mapping[str, str]) -> Iterator[None]:
    """Send this process's records during the block, with the values of `env` masked."""
    descriptor, _ = tempfile.mkstemp(dir=destination.folder)
    call_own_handlers, configure = logging.Logger.callHandlers, logging.basicConfig
    imported = {handler for logger in _loggers() for handler in logger.handlers}

    def is_copy(handler: logging.Handler, logger: str) -> bool:
        kind, target = _described(handler)
        is_alike = (kind, target) in destination.handlers.get(logger, ())
        return is_alike and (bool(target) or handler in imported)

    # A handler on the root logger would turn a task's own `basicConfig` off.
    def call_handlers(logger: logging.Logger, record: logging.LogRecord) -> None:
        chain = [logger]
        while chain[-1].propagate and chain[-1].parent:
            chain.append(chain[-1].parent)
        is_parent = (f"{record.name}.".startswith(f"{name}.") for name in destination.handlers)
        if chain[-1].name not in destination.handlers and not any(is_parent):
            call_own_handlers(logger, record)
            return
        for parent in chain:
            for handler in parent.handlers:
                if record.levelno >= handler.level and not is_copy(handler, parent.name):
                    handler.handle(record)
        try:
            os.write(descriptor, _encoded(record, [*map(_name_of, logger.filters)], env))
        except Exception:  # Like any handler, this one reports a bad format or a full disk.
            logging.Handler().handleError(record)

    def basic_config(**options: Any) -> None:
        if options or "root" not in destination.handlers:  # `logging.info` passes no options.
            configure(**options)

    type.__setattr__(logging.Logger, "callHandlers", call_handlers)
    vars(logging)["basicConfig"] = basic_config
    try:
        yield
    finally:
        type.__setattr__(logging.Logger, "callHandlers", call_own_handlers)
        vars(logging)["basicConfig"] = configure
        os.close(descriptor)


def _loggers() -> list[logging.Logger]:
    known = (logging.root, *logging.root.manager.loggerDict.copy().values())
    return [logger for logger in known if isinstance(logger, logging.Logger)]


def _described(handler: logging.Handler) -> tuple[str, str]:
    """Return a handler's class, and its target if other processes can write there too."""
    is_standard = getattr(handler, "stream", None) in (sys.stdout, sys.stderr)
    return type(handler).__name__, getattr(handler, "baseFilename", "terminal" * is_standard)


def _encoded(record: logging.LogRecord, filters: list[str], env: Mapping[str, str]) -> bytes:
    """Encode a record's attributes as strings, and also as pickles if they are other objects."""
    fields = vars(record) | ({"msg": record.getMessage()} if record.args else {})
    if record.exc_info:
        fields["exc_text"] = logging.Formatter().formatException(record.exc_info)
    del fields["args"], fields["exc_info"]
    pickles = {}
    for name in fields.keys() - _STANDARD_FIELDS:
        if (value := fields[name]) is not None:
            fields[name] = masked(text := str(value), env)
            if type(value) is not str and fields[name] == text:
                with contextlib.suppress(Exception):  # an object's own methods may raise anything
                    pickles[name] = base64.b64encode(pickle.dumps(value)).decode()
    return json.dumps([fields, pickles, filters], default=str).encode() + b"\n"


def _decoded(line: bytes) -> tuple[logging.LogRecord, list[str]]:
    fields, pickles, filters = json.loads(line)
    for name, pickled in pickles.items():
        with contextlib.suppress(Exception):  # an object's own methods may raise anything
            fields[name] = pickle.loads(base64.b64decode(pickled))
    return logging.makeLogRecord(fields), filters
