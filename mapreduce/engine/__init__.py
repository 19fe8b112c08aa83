"""The engine: MapReduce as the paper describes it, without `mapreduce.features`.

    plan        what a job is: its options, its steps, and the specs of its tasks
    scheduling  the master: which task runs where, retries, backup tasks
    runs        the master: one run of a job, from its splits to the commit
    tasks       a worker: one attempt at a map or a reduce task
    shuffle     between map and reduce: partition, combine, sort, merge
    usercode    how the user's functions are sent and called
    processes   limits and sandboxes for the processes that call them

Start reading at `plan/plan.py`, then `runs/lifecycle.py`. docs/internals/papers.md leads
through the code in the order of the paper.
"""

from functools import partial
from typing import TYPE_CHECKING

from mapreduce.old_names import import_attribute

if not TYPE_CHECKING:
    __getattr__ = partial(import_attribute, __name__)
