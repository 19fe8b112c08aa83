"""A task's output has a copy on the task's host, unless that would fill the disks unevenly."""

import itertools
from collections import Counter

import pytest

from dynamo.files.manifest import chunk_key
from dynamo.files.routes import Routes
from dynamo.files.writing import EXTENT_BYTES
from dynamo.store import Neighbourhood
from dynamo.values.domains import Site
from mapreduce.data.outputs.home import Home
from mapreduce.engine.plan import home_nodes
from mapreduce.engine.scheduling.events import Geography, JobStarted, WorkerReported
from mapreduce.engine.scheduling.resources import Resources
from mapreduce.engine.scheduling.scheduler import Scheduler
from tests.support.ring_store import on_sites

pytestmark = pytest.mark.slow

OUTPUT_EXTENTS = 6400
"""The size of the output: 100 GiB."""
HOSTS = [f"n{number}" for number in range(10)]
EQUAL = dict.fromkeys(HOSTS, 1)


def written(capacities, slots, tasks, short_of_space=()):
    """Place the output of some tasks on ten hosts, each with one node of the same name.

    Returns the share of the extents with a copy on their task's host, and the largest ratio of a
    node's copies to its share of the ring.
    """
    store = on_sites([Site(host, host, "", capacity) for host, capacity in capacities.items()])
    shares = home_nodes.ring_shares(store)
    store.short_of_space = frozenset(short_of_space)
    geography = Geography({host: host for host in HOSTS}, {}, Counter(slots))
    sites = home_nodes.sites(home_nodes.ring_shares(store), geography)
    copies = Counter()
    near = 0
    for task, host in zip(range(tasks), itertools.cycle(Counter(slots).elements())):
        store.neighbourhood = Neighbourhood(frozenset([host]))
        home = Home(lambda: home_nodes.near(store, sites))
        routes = Routes(store, f"run/{task}")
        for position in range(OUTPUT_EXTENTS // tasks):
            owners = store.locate(chunk_key(routes.of_extent(position, home.nodes()), 0))
            home.written_bytes += EXTENT_BYTES
            copies.update(owners)
            near += host in owners
    return near / OUTPUT_EXTENTS, max(copies[n] / copies.total() / shares[n] for n in shares)


def test_all_output_has_a_copy_on_its_host_if_the_hosts_are_alike():
    near, fullest = written(EQUAL, EQUAL, tasks=400)
    assert near == 1
    assert fullest <= 1.25


@pytest.mark.parametrize(
    ("capacities", "slots", "tasks"),
    [
        pytest.param(dict(zip(HOSTS, [1, 1, 1, 2, 2, 2, 4, 4, 4, 4])), EQUAL, 400, id="capacities"),
        pytest.param(EQUAL, {"n0": 1, "n1": 1}, 400, id="two workers"),
        pytest.param(EQUAL, EQUAL | {"n0": 31}, 400, id="one large worker"),
        pytest.param(EQUAL, EQUAL, 1, id="one task"),
    ],
)
def test_no_node_receives_much_more_than_its_share(capacities, slots, tasks):
    assert written(capacities, slots, tasks)[1] <= 1.25


def test_node_that_is_short_of_space_is_no_home():
    near, _ = written(EQUAL, EQUAL, tasks=400, short_of_space=HOSTS[:5])
    assert 0.5 < near < 0.75


def test_only_workers_that_can_run_the_job_count():
    scheduler = Scheduler()
    for host, slots in ("large", 8), ("small", 2):
        scheduler.handle(WorkerReported(host, host, slots, host=host), 0.0)
    scheduler.handle(JobStarted("job", ((),), (), request=Resources(cpus=4)), 0.0)
    assert scheduler.geography("job").slots == {"large": 8}
