"""The pending tasks of a stage, indexed by the location of their data.

A task is in a queue for each node and each machine that has its data, and in a heap ordered by the
time from which it may run on any worker. Queues are OrderedDicts, because tasks leave them in the
middle and the first entry must still be found in constant time. Heap entries are removed lazily: an
entry is stale if its number is no longer the task's `queue_number`.
"""

import heapq
from collections import OrderedDict

from mapreduce.engine.scheduling.task_table import Task

Queue = OrderedDict[int, Task]
"""Task index -> task, in the order in which they began to wait."""


class PendingTasks:
    """Tasks that wait for a slot; `len` counts them."""

    def __init__(self) -> None:
        self.at_node: dict[str, Queue] = {}
        self.at_host: dict[str, Queue] = {}
        self.failed: Queue = OrderedDict()
        """The tasks that have failed before. They are in the other queues too."""
        self._anywhere: list[tuple[float, int, Task]] = []
        self._last_number = 0
        self._count = 0

    def __len__(self) -> int:
        return self._count

    def add(self, task: Task, hosts: tuple[str, ...], any_from: float) -> None:
        """Queue `task`, unless it is already queued.

        The task may run at once on a worker at one of its nodes or on `hosts`, and from the time
        `any_from` on any worker.
        """
        if task.queue_number:
            return
        self._last_number += 1
        self._count += 1
        task.queue_number = self._last_number
        task.hosts = hosts
        if task.failures:
            self.failed[task.id.index] = task
        for node in task.nodes:
            self.at_node.setdefault(node, OrderedDict())[task.id.index] = task
        for host in hosts:
            self.at_host.setdefault(host, OrderedDict())[task.id.index] = task
        heapq.heappush(self._anywhere, (any_from, task.queue_number, task))

    def remove(self, task: Task) -> None:
        """Take `task` out of all queues, if it is queued."""
        if not task.queue_number:
            return
        task.queue_number = 0
        self._count -= 1
        self.failed.pop(task.id.index, None)
        _leave(self.at_node, task.nodes, task)
        _leave(self.at_host, task.hosts, task)
        if not self._count:
            self._anywhere.clear()

    def for_any_worker(self, now: float, limit: int = 1) -> list[Task]:
        """Return up to `limit` tasks whose locality wait is over, earliest first."""
        entries: list[tuple[float, int, Task]] = []
        while len(entries) < limit and self._anywhere and self._anywhere[0][0] <= now:
            entry = self._anywhere[0]
            if entry[1] == entry[2].queue_number and limit == 1:
                return [entry[2]]
            heapq.heappop(self._anywhere)
            if entry[1] == entry[2].queue_number:
                entries.append(entry)
        for entry in entries:
            heapq.heappush(self._anywhere, entry)
        return [task for _, _, task in entries]


def _leave(queues: dict[str, Queue], locations: tuple[str, ...], task: Task) -> None:
    for location in locations:
        if queue := queues.get(location):
            queue.pop(task.id.index, None)
            if not queue:
                del queues[location]
