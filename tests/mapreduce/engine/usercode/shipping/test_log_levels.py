"""Which levels of the program's loggers its tasks get. The battery shows that they log at these."""

import logging

import pytest

from mapreduce.engine.usercode.shipping import log_levels

DEBUG, INFO, WARNING, ERROR = logging.DEBUG, logging.INFO, logging.WARNING, logging.ERROR


@pytest.mark.parametrize(
    ("loggers", "expected"),
    [
        ({"": (WARNING, 0)}, {}),
        ({"": (INFO, 0)}, {"": INFO}),
        ({"": (DEBUG, INFO)}, {"": INFO}),
        ({"": (DEBUG, None)}, {}),
        ({"": (DEBUG, 0), "noisy": (ERROR, None)}, {"": DEBUG, "noisy": ERROR}),
        ({"shop": (INFO, 0), "shop.tax": (INFO, None), "other": (INFO, None)}, {"shop": INFO}),
    ],
)
def test_they_are_the_least_that_the_program_shows(monkeypatch, loggers, expected):
    """Each logger has its own level, and that of its handler if it has one."""
    root = logging.RootLogger(WARNING)
    root.manager = logging.Manager(root)
    for name, (level, handled) in loggers.items():
        logger = root.manager.getLogger(name) if name else root
        logger.level, logger.handlers = level, [] if handled is None else [logging.Handler(handled)]
    with monkeypatch.context() as patch:
        patch.setattr(logging, "root", root)
        assert log_levels.of_program() == expected
