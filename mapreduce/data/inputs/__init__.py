"""Inputs: finding the files that a job's inputs name, planning splits, and reading them.

Start with `splits`, which plans, and `reader`, which reads. This package imports the
formats; the formats see inputs only through `mapreduce.data.slices`.
"""

import importlib
from typing import TYPE_CHECKING, Any

from mapreduce.data.inputs.reader import files_of, open_reader, reading
from mapreduce.data.locations import SUCCESS, Files
from mapreduce.data.slices import InputSpec, Reader, Slice, Split

if TYPE_CHECKING:
    from mapreduce.data.inputs.splits import check, find, plan

__all__ = [
    "SUCCESS",
    "Files",
    "InputSpec",
    "Reader",
    "Slice",
    "Split",
    "check",
    "files_of",
    "find",
    "open_reader",
    "plan",
    "reading",
]


def __getattr__(name: str) -> Any:
    if name not in __all__:
        raise AttributeError(name)
    return getattr(importlib.import_module(f"{__name__}.splits"), name)  # Tasks don't plan.
