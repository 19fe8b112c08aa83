"""The results of `per_process(keep=True)`, which a process keeps for the program's later runs.

`mapreduce.executor.warm` keeps the processes alive.

kept_results  the results, and whether a later run may use them; read this first
uses          finds the kept functions that a run uses
own_objects   finds references to the user's code in a result
reloads       tells the user about slow loads that each run repeats
"""

import msgspec


class KeptFunction(msgspec.Struct, frozen=True):
    """A function with `per_process(keep=True)`."""

    name: str
    package: str = ""
    """The package that both defined and decorated the function, or ""."""
