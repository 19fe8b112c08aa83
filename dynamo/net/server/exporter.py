"""Serves the metrics of a server over HTTP, in Prometheus' text format.

The HTTP server has threads of its own. The figures are read in the hub of the server, as for
`dynamo status`; everything else happens in those threads, so a slow reader delays nothing.

Only this module imports prometheus_client, which is installed with the extra `metrics`.
"""

from collections.abc import Callable, Iterator, Mapping
from concurrent.futures import Future
from typing import Any, Literal, NamedTuple

import gevent
from gevent.hub import get_hub

import dynamo.addresses as addresses
from dynamo.errors import NodeFailed
from dynamo.values.histogram import BOUNDS, Histogram

READ_TIMEOUT_S = 8.0
"""Prometheus waits for ten seconds by default."""
BUCKETS = tuple(2.0**exponent for exponent in range(-13, 6))
"""Upper bounds of the buckets for durations, from 0.1 ms to 32 s. All are in `BOUNDS` too."""

Figures = Any
"""What a server says of itself."""
Value = float | Histogram | None
"""None if there is no value at present."""


class Metric(NamedTuple):
    """One metric, and how to read it from the figures.

    `read` returns a `Value`. If the metric has `labels`, separated by spaces, it returns a dict: a
    value for each label, which is a text, or a tuple of texts if there are several. Names follow
    https://prometheus.io/docs/practices/naming.
    """

    kind: Literal["gauge", "counter", "histogram"]
    name: str
    meaning: str
    read: Callable[[Figures], Any]
    labels: str = ""


def serve(
    server: str,
    address: str,
    metrics: tuple[Metric, ...],
    read: Callable[[], Figures],
    *,
    in_hub: bool = True,
) -> None:
    """Serve `metrics` at `address` until this process ends; do nothing if `address` is "".

    `read` is called in the hub of this thread for each request, or without `in_hub` in any thread.
    `server` is for the error: raises `NodeFailed` if prometheus_client is not installed, or if the
    port is in use.
    """
    if not address:
        return
    try:
        from prometheus_client import CollectorRegistry, ProcessCollector, start_http_server
    except ImportError:
        raise NodeFailed(
            f"{server} can't serve metrics on {address}: prometheus-client is not installed; "
            "pip install prometheus-client, or remove `metrics` from cluster.ini"
        ) from None
    registry = CollectorRegistry()
    ProcessCollector(registry=registry)
    registry.register(_Collector(metrics, read, get_hub() if in_hub else None))
    host, port = addresses.split(address)
    try:
        start_http_server(port, host, registry)
    except OSError as error:
        raise NodeFailed(
            f"{server} can't serve metrics on {address}: {error.strerror}; stop what uses the "
            "port, or change `metrics` in cluster.ini"
        ) from error


class _Collector:
    """Gives the metrics to prometheus_client, in its threads."""

    def __init__(self, metrics: tuple[Metric, ...], read: Callable[[], Figures], hub: Any) -> None:
        self._metrics = metrics
        self._read = read
        self._hub = hub

    def collect(self) -> Iterator[Any]:
        figures = self._read() if self._hub is None else self._figures()
        return (_family(metric, figures) for metric in self._metrics)

    def _figures(self) -> Figures:
        answer: Future[Figures] = Future()

        def read() -> None:
            try:
                answer.set_result(self._read())
            except BaseException as error:  # the waiting thread must always get a result
                answer.set_exception(error)

        self._hub.loop.run_callback_threadsafe(gevent.spawn, read)
        return answer.result(READ_TIMEOUT_S)


def _family(metric: Metric, figures: Figures) -> Any:
    """A metric with its present values, as prometheus_client wants it."""
    from prometheus_client import core

    kinds = {
        "gauge": core.GaugeMetricFamily,
        "counter": core.CounterMetricFamily,
        "histogram": core.HistogramMetricFamily,
    }
    family = kinds[metric.kind](metric.name, metric.meaning, labels=metric.labels.split())
    found = metric.read(figures)
    values: Mapping[Any, Value] = found if metric.labels else {(): found}
    for labels, value in values.items():
        texts = [labels] if isinstance(labels, str) else list(labels)
        if isinstance(value, Histogram):
            family.add_metric(texts, *_buckets(value))
        elif value is not None:
            family.add_metric(texts, value)
    return family


def _buckets(histogram: Histogram) -> tuple[list[tuple[str, int]], float]:
    """The number of values up to each bound of `BUCKETS`, and the sum of all values.

    The sum is at most 5% off: a value counts as the middle of its bucket.

    >>> buckets, total = _buckets(Histogram.of([0.25, 0.25, 100.0]))
    >>> [(bound, count) for bound, count in buckets if bound in ("0.125", "0.25", "32.0", "+Inf")]
    [('0.125', 0), ('0.25', 2), ('32.0', 2), ('+Inf', 3)]
    """
    counts = [
        (str(bound), sum(histogram[index] for index in histogram if BOUNDS[index] <= bound))
        for bound in BUCKETS
    ]
    total = sum(BOUNDS[index] * count for index, count in histogram.items()) / 2 ** (1 / 16)
    return [*counts, ("+Inf", histogram.total())], total
