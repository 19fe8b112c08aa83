"""`dynamo://` for fsspec, and so for pandas, Dask, pyarrow, DuckDB and others.

    dynamo:///books/emma.txt                  in the cluster of cluster.ini, as for commands
    dynamo://10.0.0.5:7401/books/emma.txt     in the cluster of this node

Read `core` first, which implements the operations on files. `tree` implements listings and
folders, `selection` expands names and glob patterns, `downloads` writes local files, and
`clients` connects to the cluster.
"""

from dynamo.file_system.core import DynamoFileSystem

__all__ = ["DynamoFileSystem"]
