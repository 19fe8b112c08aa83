"""Prepares the server tables, ring picture and load charts of the dashboard's cluster page."""

import math
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import Any, NamedTuple

from dynamo.cli.health.observation import Observation, Workers
from dynamo.cli.store import ring as ring_commands
from dynamo.cli.views import node_view, ring_picture, servers_view, show
from dynamo.cli.views.node_view import milliseconds, rate
from dynamo.cli.views.show import Table
from dynamo.config import ClusterConfig
from dynamo.net.server.metrics import SHORT_S

SEGMENTS = 256
"""Larger rings are sampled down to about this many segments, so that each remains visible."""
CHART_WIDTH = 360.0
CHART_HEIGHT = 60.0

IDLE = [0, 0, 0.0]
"""A load sample (writes, reads, p99 latency) for ten seconds without requests."""
START_PERIODS = 6
"""How many ten-second samples a node's history may lack before the chart's title mentions it.

Nodes that are started together do not all come up at the same moment.
"""

HEALTHY_STATES = {"up", "idle", "mapping", "waiting for maps", "reducing", "stopping"}
"""The states of servers that work. A worker may be in several of them at once."""


class Segment(NamedTuple):
    """One partition in the ring picture.

    `role` is the selected node's role for the partition: "owner", "replica" or "other".
    """

    position: int
    colour: str
    role: str
    text: str


class RingPicture(NamedTuple):
    """The ring, clockwise from the top, and the colours of its members."""

    segments: Sequence[Segment]
    colours: Mapping[str, str]


class Chart(NamedTuple):
    """A time series chart. `points` is an SVG polyline, and `area` the polygon below it."""

    name: str
    latest: str
    most: str
    points: str
    area: str


def draw_ring(ring: Mapping[str, Any], chosen: str = "") -> RingPicture:
    """Lay out the ring picture, highlighting the partitions of the node `chosen`, if any."""
    owners = ring["owners"]
    names = [member["name"] for member in ring["members"]]
    colours = {name: ring_picture.colour(place) for place, name in enumerate(names)}
    step = max(1, len(owners) // SEGMENTS)
    # Members may own partitions in turn, so a step with a common factor could skip members.
    while math.gcd(step, len(set(owners))) > 1:
        step += 1
    segments = []
    for position, partition in enumerate(range(0, len(owners), step)):
        holders = ring["preference_lists"][partition]
        text = f"partition {partition}: {', '.join(holders)}"
        role = _role(chosen if chosen in colours else holders[0], holders)
        segments.append(Segment(position, colours[holders[0]], role, text))
    return RingPicture(segments, colours)


def _role(node: str, holders: Sequence[str]) -> str:
    if node not in holders:
        return "other"
    return "owner" if node == holders[0] else "replica"


class Load(NamedTuple):
    """Charts of the cluster's total load. `title` gives the period, and any nodes left out."""

    title: str
    charts: Sequence[Chart]


def load(loads: Mapping[str, Any]) -> Load:
    """Build the load charts from each node's `Metrics.last_hour` samples or error string."""
    return Load(load_title(loads), charts(loads))


def charts(loads: Mapping[str, Any]) -> list[Chart]:
    known = [load for load in loads.values() if isinstance(load, list)]
    longest = max(map(len, known), default=0)
    padded = ([IDLE] * (longest - len(load)) + load for load in known)
    puts = []
    gets = []
    latencies = []
    for of_nodes in zip(*padded):
        puts.append(sum(load[0] for load in of_nodes) / SHORT_S)
        gets.append(sum(load[1] for load in of_nodes) / SHORT_S)
        latencies.append(max(load[2] for load in of_nodes))
    return [
        _chart("writes/s", puts, rate),
        _chart("reads/s", gets, rate),
        _chart("latency, p99 ms", latencies, milliseconds),
    ]


def _chart(name: str, values: Sequence[float], text: Callable[[float], str]) -> Chart:
    most = max(values, default=0.0)
    latest = values[-1] if values else 0.0
    points = " ".join(_points(values, most or 1.0))
    area = f"0,{CHART_HEIGHT:g} {points} {CHART_WIDTH:g},{CHART_HEIGHT:g}" if points else ""
    latest_text, most_text = (text(value) if value else "0" for value in (latest, most))
    return Chart(name, latest_text, most_text, points, area)


def _points(values: Sequence[float], most: float) -> Iterator[str]:
    for place, value in enumerate(values):
        x = CHART_WIDTH * place / max(1, len(values) - 1)
        yield f"{x:.1f},{CHART_HEIGHT - 2 - (CHART_HEIGHT - 4) * value / most:.1f}"


def load_title(loads: Mapping[str, Any]) -> str:
    """Return the charts' title: the period covered, and the nodes with missing samples.

    >>> day = [[0, 0, 0.0]] * 360
    >>> load_title({"n1": day, "n2": "no answer", "n3": day[:6]})
    'last 60 min; without n2; n3 only for 1 min'
    """
    lengths = {name: len(load) for name, load in loads.items() if isinstance(load, list)}
    longest = max(lengths.values(), default=0)
    parts = [f"last {_span(longest)}"]
    if silent := [name for name in loads if name not in lengths]:
        parts.append(f"without {', '.join(silent)}")
    for name, length in lengths.items():
        if length < longest - START_PERIODS:
            parts.append(f"{name} only for {_span(length)}")
    return "; ".join(parts)


def _span(periods: int) -> str:
    seconds = periods * SHORT_S
    return f"{seconds:.0f} s" if seconds < 60 else f"{seconds / 60:.0f} min"


def nodes(statuses: Mapping[str, Any], config: ClusterConfig) -> Table:
    """Return the node table of `dynamo status`, with an added "seen as down by" column."""
    columns, rows = node_view.table(statuses, config)
    answers = node_view.answered(statuses)
    rows = [(*row, ", ".join(node_view.seen_as_down_by(str(row[0]), answers))) for row in rows]
    return Table((*columns, "seen as down by"), rows)


def masters(infos: Mapping[str, Mapping[str, Any]] | None, config: ClusterConfig) -> Table:
    """Return the table of the masters. `infos` is None while they are first being asked."""
    columns = ("master", "address", "state", "version", "details")
    if infos is None:
        return Table(columns, [(m.name, m.address, "asking", "", "") for m in config.masters])
    return Table(columns, [row[1:] for row in servers_view.master_rows(config, infos)])


def details(statuses: Mapping[str, Any], ring: Mapping[str, Any] | None) -> Iterable[str]:
    """Return lines about membership changes, followed by the details of `dynamo status`."""
    changes = ring_commands.change_lines(dict(ring)) if ring else ()
    return [*changes, *node_view.detail_lines(node_view.answered(statuses))]


def sign(state: str) -> str:
    """Return the CSS class for a server's state. Any state that is not healthy is a fault.

    >>> sign("mapping, reducing"), sign("draining, mapping"), sign("draining, lost")
    ('up', 'paused', 'down')
    """
    others = set(state.split(", ")) - HEALTHY_STATES
    if not others:
        return "up"
    return "paused" if others == {"draining"} else "down"


def summary(observation: Observation, config: ClusterConfig) -> str:
    """Summarize how many servers of each kind are up, and how busy the workers are."""
    sentences = []
    if nodes := observation.nodes:
        sentences.append(f"{_up(len(node_view.answered(nodes)), len(nodes), 'node')}.")
    if config.masters and observation.masters is not None:
        sentences.append(f"{_up(len(observation.masters), len(config.masters), 'master')}.")
    if isinstance(observation.workers, Workers):
        live = observation.workers.live
        # A worker that cluster.ini does not list may leave at any time, so it is never missing.
        names = {worker["name"] for worker in live} | {worker.name for worker in config.workers}
        in_use = sum(map(servers_view.slots_in_use, live))
        slots = sum(worker["slots"] for worker in live)
        sentences.append(
            f"{_up(len(live), len(names), 'worker')}, {in_use} of {slots} slots in use."
        )
    return " ".join(sentences)


def _up(count: int, total: int, kind: str) -> str:
    return f"{count} of {show.number_of(total, kind)} up"
