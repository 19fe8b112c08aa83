"""`take`: jobs read more and more of the input, from its beginning on, until they have enough."""

import itertools
from dataclasses import dataclass, replace
from typing import Any

from mapreduce.api import Context
from mapreduce.dataset import actions, records
from mapreduce.dataset.nodes import Apply, Node
from mapreduce.dataset.operations import Items, Operation, Sample
from mapreduce.errors import NotUploaded
from mapreduce.job import Job
from mapreduce.runners.result import RunResult

FIRST_BYTES = 4 << 20
"""So much of each local input is uploaded for the first job on a cluster."""
MORE = 8
"""If a job has found too few items, the next one gets so many times as many splits, or bytes."""


class Unread:
    """This class is the last item of a task that has reached the end of what was uploaded."""


@dataclass(frozen=True)
class Limit(Operation):
    count: int

    def apply(self, items: Items, context: Context) -> Items:
        try:
            yield from itertools.islice(items, self.count)
        except NotUploaded:
            yield Unread


def taken(last: Node, count: int, options: actions.Options) -> list[Any]:
    """The first items. Each task stops when it has `count`."""
    actions.check_has_inputs(last)
    limited, splits, first_bytes = Apply((_in_one_step(last),), (Limit(count),)), 1, FIRST_BYTES
    while True:
        job, how = actions.prepared(limited, options, "", "pickle", splits)
        result = _run(job, how, first_bytes)
        items = list(itertools.islice(records.unpacked(iter(result)), count))
        tasks = result.summary["steps"][-1]["map"]["tasks"]
        if any(item is Unread for item in items):
            first_bytes *= MORE
        elif len(items) < count and job.steps[-1].max_splits and tasks == splits:
            splits *= MORE
        else:
            return items


def _run(job: Job, how: actions.Options, first_bytes: int) -> RunResult:
    if how.get("runner") != "cluster" or not job.steps[-1].max_splits:
        return job.run(**how)
    from mapreduce.runners.cluster.client import Cluster  # it brings gevent and zerorpc

    cluster = Cluster(how.get("cluster", "cluster.ini"))
    return cluster.run(job, progress=how.get("progress"), first_bytes=first_bytes)


def _in_one_step(last: Node) -> Node:
    """The last operations with equal needs, so that they run in one task, which stops them all.
    Nothing changes if they ask for different resources, which no worker may have together, or if
    one takes a sample, which depends on the splits."""
    chain: list[Apply] = []
    node = last
    while isinstance(node, Apply):
        chain.insert(0, node)
        (node,) = node.parents
    asked = [{**one.needs, "concurrency": 0} for one in chain if one.needs.keys() - {"concurrency"}]
    has_sample = any(isinstance(part, Sample) for one in chain for part in one.operations)
    if has_sample or any(resources != asked[0] for resources in asked):
        return last
    needs = {name: value for one in chain for name, value in one.needs.items()}
    for one in chain:
        node = replace(one, parents=(node,), needs=one.needs and needs)
    return node
