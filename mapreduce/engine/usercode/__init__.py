"""Sending, loading, calling and isolating the user's code. Read `calling.py` first."""

from functools import partial
from typing import TYPE_CHECKING

from mapreduce.old_names import import_attribute

if not TYPE_CHECKING:
    __getattr__ = partial(import_attribute, __name__)
