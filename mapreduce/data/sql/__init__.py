"""SQL expressions for `filter` and `with_columns`. DuckDB parses and evaluates them.

    paths        the fields that an expression names, and which of them no row has
    expression   `Expression`, the plain data that tasks get
    database     the connection                                   these need DuckDB and pyarrow
    purity       what an expression must not contain
    nulls        where the type of a null can't change a result
    comparisons  the warning that a string is compared with a number
    parsing      from a text to an `Expression`, at the call
    input_types  the types of fields
    results      the types of results
    evaluation   an expression on columns
    by_rows      an expression on rows, whose values may differ in type

**A result depends on its row alone**, never on the batch, the clock or the machine.

Other packages use those that need DuckDB as `sql.parsing`. They are then imported at
their first use, with an error that says what to install.
"""

import importlib
from types import ModuleType
from typing import TYPE_CHECKING

from mapreduce.data.formats.contract import check_pyarrow
from mapreduce.errors import JobError

if TYPE_CHECKING:
    from mapreduce.data.sql import by_rows, evaluation, input_types, parsing

__all__ = ["by_rows", "evaluation", "input_types", "parsing"]


def __getattr__(name: str) -> ModuleType:
    if name not in __all__:
        raise AttributeError(name)
    check_libraries()
    return importlib.import_module(f"{__name__}.{name}")


def check_libraries() -> None:
    """Earlier versions of DuckDB have another parse tree, and other results for times."""
    try:
        version = importlib.import_module("duckdb").__version__
    except ImportError:
        version = None
    if version is None or int(version.partition(".")[0]) < 2:
        raise JobError(
            f"SQL needs DuckDB 2.0 or later, and {version or 'none'} is installed here: "
            'pip install "duckdb>=2" numpy pyarrow, which are the extra "sql"'
        )
    check_pyarrow("SQL")
