"""The libraries that are imported before the process of a task is forked.

Each of `LIBRARIES` is slow to import, and a test shows that it computes, and draws its own random
numbers, in a fork that is made after its import. Others don't: SymPy repeats its numbers, and the
makers of Polars advise against forks. A library that is missing here costs only time.

The list is fixed because counting a library's threads would be the wrong test: it would refuse
pandas and admit SymPy. Polars, LightGBM, ONNX Runtime and scikit-learn hang in a fork after they
were used, which is one reason why a template runs nothing.
"""

import re
import sys

from mapreduce.data.formats import contract
from mapreduce.engine.usercode.shipping.ownership import is_own

LIBRARIES = ("numpy", "pandas", "pyarrow", "scipy", "sklearn")
_PUBLIC = re.compile(rf"({'|'.join(LIBRARIES)})(\.[a-z]\w*)?")
"""A library or one of its public packages, which import most of the rest."""
_FOR_TABLES = ("pyarrow", "pyarrow.compute", "pyarrow.csv", "pyarrow.parquet")


def is_allowed(module: str) -> bool:
    """
    >>> [is_allowed(name) for name in ("scipy.sparse", "numpy.__main__", "polars")]
    [True, False, False]
    """
    return _PUBLIC.fullmatch(module) is not None


def of_program() -> tuple[str, ...]:
    """The modules that this program has imported, or that its formats need."""
    candidates = [name for name in sys.modules.copy() if name.startswith(LIBRARIES)]
    modules = {name for name in candidates if is_allowed(name) and not is_own(name)}
    if contract.is_pyarrow_needed:
        modules.update(_FOR_TABLES)
    if "pyarrow" in modules:
        modules.add("pandas")  # pyarrow imports it, if it is installed, for its first array
    return tuple(sorted(modules))
