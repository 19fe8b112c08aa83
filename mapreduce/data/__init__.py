"""Files and tables: the formats, the inputs and the outputs of jobs.

pyarrow loads slowly, and may be missing. Modules that import it at their top are imported only in
functions that process tables or Parquet files.
"""

from functools import partial
from typing import TYPE_CHECKING

from mapreduce.old_names import import_attribute

if not TYPE_CHECKING:
    __getattr__ = partial(import_attribute, __name__)
