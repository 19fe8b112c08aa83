"""Inputs: finding the files that a job's inputs name, planning splits, and reading them.

Start with `splits`, which plans, and `reader`, which reads. This package imports the
formats; the formats see inputs only through `mapreduce.data.slices`.
"""

from mapreduce.data.inputs.reader import files_of, open_reader, reading
from mapreduce.data.inputs.splits import check, find, plan
from mapreduce.data.locations import SUCCESS, Files
from mapreduce.data.slices import InputSpec, Reader, Slice, Split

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
