"""The data of jobs: file formats, inputs, outputs and in-memory tables.

Read `slices.py` first, then `formats/contract.py`.

pyarrow loads slowly, and may be missing. Modules that import it at their top are imported only in
functions that process tables or Parquet files.
"""

from functools import partial
from typing import TYPE_CHECKING

from mapreduce.old_names import import_attribute

if not TYPE_CHECKING:
    __getattr__ = partial(import_attribute, __name__)
