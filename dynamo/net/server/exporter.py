"""Serves the metrics of a server over HTTP, in Prometheus' text format, and `/ready` for probes.

The HTTP server has threads of its own. The figures are read in the hub of the server, as for
`dynamo status`; everything else happens in those threads, so a slow reader delays nothing.

Only this module imports prometheus_client, which is installed with the extra `metrics`.
"""

import socket
import threading
from collections.abc import Callable, Iterable, Iterator, Mapping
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


class Exporter:
    """Serves at `address` until this process ends; does nothing if `address` is "".

    `server` is for the error: raises `NodeFailed` if prometheus_client is not installed, or if the
    port is in use.
    """

    def __init__(self, server: str, address: str) -> None:
        self.is_ready = False
        """Until the server sets this, `/ready` gives 503."""
        self._registry: Any = None
        if not address:
            return
        try:
            from prometheus_client import CollectorRegistry, ProcessCollector, make_wsgi_app
        except ImportError:
            raise NodeFailed(
                f"{server} can't serve metrics on {address}: prometheus-client is not installed; "
                "pip install prometheus-client, or remove `metrics` from cluster.ini"
            ) from None
        self._registry = CollectorRegistry()
        ProcessCollector(registry=self._registry)
        self._metrics: Callable[..., Iterable[bytes]] = make_wsgi_app(self._registry)
        try:
            _serve_http(address, self._answer)
        except OSError as error:
            raise NodeFailed(
                f"{server} can't serve metrics on {address}: {error.strerror}; stop what uses the "
                "port, or change `metrics` in cluster.ini"
            ) from error

    def add(
        self, metrics: tuple[Metric, ...], read: Callable[[], Figures], *, in_hub: bool = True
    ) -> None:
        """For each request `read` is called in this thread's hub; without `in_hub` anywhere."""
        if self._registry is not None:
            self._registry.register(_Collector(metrics, read, get_hub() if in_hub else None))

    def _answer(self, request: dict[str, Any], begin: Callable[..., object]) -> Iterable[bytes]:
        if request["PATH_INFO"] != "/ready":
            return self._metrics(request, begin)
        status = "200 OK" if self.is_ready else "503 Service Unavailable"
        begin(status, [("Content-Type", "text/plain")])
        return [f"{status}\n".encode()]


def _serve_http(address: str, application: Callable[..., Iterable[bytes]]) -> None:
    from socketserver import ThreadingMixIn
    from wsgiref.simple_server import WSGIRequestHandler, WSGIServer, make_server  # slow to import

    host, port = addresses.split(address)

    class Server(ThreadingMixIn, WSGIServer):
        daemon_threads = True
        address_family = socket.getaddrinfo(host, port)[0][0]

    class Handler(WSGIRequestHandler):
        def log_message(self, format: str, *args: Any) -> None:
            """Probes would fill the log."""

    server = make_server(host, port, application, Server, Handler)
    threading.Thread(target=server.serve_forever, daemon=True).start()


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
