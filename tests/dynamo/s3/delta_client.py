"""A program that uses a Delta table: `create URL`, `read URL`, or `append URL NAME`.

A writer appends rows until its standard input is closed, and prints each acknowledged row.
Environment variables provide the gateway's address and the credentials.
"""

import os
import select
import sys
from itertools import count

from arro3.core import Array, DataType, Table
from deltalake import CommitProperties, DeltaTable, QueryBuilder, write_deltalake

OPTIONS = {name: value for name, value in os.environ.items() if name.startswith("AWS_")}


def write(url, row):
    table = Table.from_pydict({"row": Array([row], DataType.string())})
    patient = CommitProperties(max_commit_retries=1000)
    write_deltalake(url, table, mode="append", storage_options=OPTIONS, commit_properties=patient)


def create(url):
    write(url, "first")


def append(url, name):
    for number in count():
        if select.select([sys.stdin], [], [], 0)[0]:
            return
        try:
            write(url, f"{name}-{number}")
        except Exception as error:  # The row may or may not have been committed.
            print(error, file=sys.stderr)
        else:
            print(f"{name}-{number}", flush=True)


def read(url):
    query = QueryBuilder().register("t", DeltaTable(url, storage_options=OPTIONS))
    print(*query.execute('SELECT "row" FROM t').read_all()["row"].to_pylist())


if __name__ == "__main__":
    {"create": create, "append": append, "read": read}[sys.argv[1]](*sys.argv[2:])
