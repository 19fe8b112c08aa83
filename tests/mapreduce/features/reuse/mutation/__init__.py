"""The mutation test of reuse: after any small edit, a run with reuse equals a fresh one.

    python -m tests.mapreduce.features.reuse.mutation [--mutants 2 --seed 1] [PROJECT ...]

It needs the `LIBRARIES`. `../test_mutations.py` runs a sample on the oldest and the newest Python.
"""

LIBRARIES = ("attrs", "duckdb", "numba", "pandas", "pyarrow", "pydantic", "scikit-learn", "toolz")
