"""`per_task`: an operation whose tasks are sized by items, and not by bytes. It takes three steps.

    1. The tasks that compute the operation's input store it in *portions*, one file each.
    2. A task for each portion calls the function, and stores the results.
    3. The rest of the pipeline reads the results, in tasks that are sized by bytes again.

A portion contains items of only one earlier task, and is named after that task's split. So no
other split can affect the portion's boundaries, random numbers or fingerprint for reuse.

With the output format `files`, the tasks of step 2 also write the files, so there is no step 3.

A portion contains Python rows, even if the items were in Arrow tables before. So a group of
`map_groups` needs more memory with `per_task` than without it.
"""

from collections.abc import Iterator

from mapreduce.api import Context, Pair
from mapreduce.dataset.base.operations import Items, KeepsRows
from mapreduce.dataset.base.records import Pack
from mapreduce.values.frozen import frozen


@frozen
class ToPortions(Pack):
    """Packs items, which the engine cuts into portions; see `StepSpec.portion_records`."""

    per_task: int

    @property
    def depends_on_split(self) -> bool:
        return True


class GroupsAsItems(KeepsRows):
    """Turns each group of a reduce task into a (key, list of values) item that can be stored."""

    def apply(self, items: Items, context: Context) -> Iterator[Pair]:
        return ((key, list(values)) for key, values in items)
