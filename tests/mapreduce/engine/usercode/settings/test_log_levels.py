"""Tests of which log levels a program passes to its tasks.

The test suite that all runners share checks that tasks log at these levels.
"""

import logging

import pytest

from mapreduce.engine.usercode.settings import log_levels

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
def test_tasks_receive_the_lowest_log_levels_that_the_program_displays(
    monkeypatch, loggers, expected
):
    """`loggers` maps each name to the logger's level and its handler's level, if any."""
    root = logging.RootLogger(WARNING)
    root.manager = logging.Manager(root)
    for name, (level, handled) in loggers.items():
        logger = root.manager.getLogger(name) if name else root
        logger.level, logger.handlers = level, [] if handled is None else [logging.Handler(handled)]
    with monkeypatch.context() as patch:
        patch.setattr(logging, "root", root)
        assert log_levels.of_program() == expected
