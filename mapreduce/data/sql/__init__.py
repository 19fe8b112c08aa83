"""SQL expressions for `filter`, `with_columns` and `aggregate`. DuckDB parses and evaluates them.

    paths        references to fields, and the search for misspelt ones
    expression   `Expression`, the parsed form that is sent to tasks
    database     the DuckDB connection                            these need DuckDB and pyarrow
    purity       rejects expressions that depend on more than their row
    nulls        finds where the type of a null can't change a result
    comparisons  refuses comparisons that would round a string
    windows      makes windows and aggregates repeatable
    parsing      turns SQL into an `Expression` when the pipeline is built; read this first
    input_types  chooses the SQL types of fields
    doubtful_types   retypes the columns that pandas has returned without values
    results      converts results to storable types
    evaluation   evaluates expressions on columns
    by_rows      evaluates expressions on rows, whose values may differ in type

**A result depends on its row or its group alone**, never on the batch, the clock or the machine.

Other packages access the modules that need DuckDB as attributes, as in `sql.parsing`. They
are then imported on first use, with an error that says what to install.
"""

import importlib
from types import ModuleType
from typing import TYPE_CHECKING

from mapreduce.data.formats.contract import check_pyarrow
from mapreduce.errors import JobError

if TYPE_CHECKING:
    from mapreduce.data.sql import (
        by_rows,
        database,
        doubtful_types,
        evaluation,
        input_types,
        parsing,
    )

__all__ = ["by_rows", "database", "doubtful_types", "evaluation", "input_types", "parsing"]


def __getattr__(name: str) -> ModuleType:
    if name not in __all__:
        raise AttributeError(name)
    check_libraries()
    return importlib.import_module(f"{__name__}.{name}")


def check_libraries() -> None:
    """Raise `JobError` unless pyarrow and DuckDB 2 are installed.

    DuckDB's parse tree is undocumented, and differs between major versions.
    """
    try:
        version = importlib.import_module("duckdb").__version__
    except ImportError:
        version = None
    if version is None or version.partition(".")[0] != "2":
        raise JobError(
            f"SQL needs DuckDB 2, and {version or 'none'} is installed here: "
            'pip install "duckdb>=2,<3" numpy pyarrow, which are the extra "sql"'
        )
    check_pyarrow("SQL")
