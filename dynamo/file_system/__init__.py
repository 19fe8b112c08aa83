"""`dynamo://` for fsspec, and so for pandas, Dask, pyarrow, DuckDB and others.

    dynamo:///books/emma.txt                  in the cluster of cluster.ini, as for commands
    dynamo://10.0.0.5:7401/books/emma.txt     in the cluster of this node

`core` has the operations on files, `tree` the listings and folders, `selection` the meaning of
names and patterns. `downloads` writes local files, and `clients` finds the cluster.
"""

from dynamo.file_system.core import DynamoFileSystem

__all__ = ["DynamoFileSystem"]
