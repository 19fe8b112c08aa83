"""Gives the loggers back the levels that the imports of libraries have set.

Many jobs set a level, so that should not cost a new process.
"""

import logging


class LogLevels:
    def __init__(self) -> None:
        self._original = _levels()
        self._before_import: dict[logging.Logger, int] = {}

    def begin_import(self) -> None:
        self._before_import = _levels()

    def end_import(self) -> None:
        self._original.update(_levels().items() - self._before_import.items())

    def restore(self) -> None:
        for logger in named_loggers():
            if logger.level != (level := self._original.get(logger, logging.NOTSET)):
                logger.setLevel(level)


def named_loggers() -> list[logging.Logger]:
    known = list(logging.root.manager.loggerDict.values())
    return [one for one in known if isinstance(one, logging.Logger)]


def _levels() -> dict[logging.Logger, int]:
    return {logger: logger.level for logger in named_loggers()}
