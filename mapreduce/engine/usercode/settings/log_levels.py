"""Restores loggers between tasks, and lets tasks log at the levels of their program.

Tasks receive no handler, because that would turn their own `logging.basicConfig` off. Messages that
don't reach the program's handlers go to stderr, through Python's handler of last resort.
"""

import logging
from collections.abc import Iterator, Mapping

LAST_RESORT = logging.lastResort or logging.NullHandler()


def loggers() -> list[tuple[logging.Logger, list[logging.Handler], int]]:
    """Return each configured logger with its handlers and level."""
    known = (logging.root, *logging.root.manager.loggerDict.values())
    return [
        (logger, logger.handlers.copy(), logger.level)
        for logger in known
        if isinstance(logger, logging.Logger) and (logger.handlers or logger.level)
    ]


def set_loggers(saved: list[tuple[logging.Logger, list[logging.Handler], int]]) -> None:
    """Restore the handlers. If each task added one, every message would be logged several times."""
    for logger, handlers, _ in loggers():
        logger.handlers[:] = [h for h in handlers if type(h) is logging.NullHandler]
    for logger, handlers, level in saved:
        logger.handlers[:] = handlers
        logger.setLevel(level)


def of_program() -> dict[str, int]:
    """Return the lowest level that each logger shows, unless inherited. "" names the root."""
    # Skip subclasses of `Logger`, because only their own library can create them in a task.
    known = list(logging.root.manager.loggerDict.values())
    named = [log for log in known if type(log) is logging.Logger and (log.level or log.handlers)]
    levels = {log.name: _shown(log) for log in named if _shown(log) != _shown(log.parent)}
    return levels if (root := _shown(logging.root)) == logging.WARNING else {"": root, **levels}


def _shown(logger: logging.Logger | None) -> int:
    logger = logger or logging.root
    handlers = (h for h in _handlers(logger) if not isinstance(h, logging.NullHandler))
    handled = min((h.level for h in handlers), default=logging.WARNING)
    return max(logger.getEffectiveLevel(), handled, logging.root.manager.disable + 1)


def _handlers(logger: logging.Logger) -> Iterator[logging.Handler]:
    yield from logger.handlers
    if logger.propagate and logger.parent:
        yield from _handlers(logger.parent)


def apply(levels: Mapping[str, int]) -> None:
    """Set the levels of `of_program` in this process."""
    for name, level in levels.items():
        logging.getLogger(name).setLevel(level)
    if levels and logging.lastResort:
        logging.lastResort.setLevel(min(logging.WARNING, *levels.values()))
