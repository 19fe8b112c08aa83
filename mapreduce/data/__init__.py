"""Files and tables: the formats, the inputs and the outputs of jobs.

pyarrow loads slowly, and may be missing. Modules that import it at their top are imported only in
functions that process tables or Parquet files.
"""
