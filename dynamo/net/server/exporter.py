"""Serves the metrics of a server over HTTP, in Prometheus' text format, and `/ready` for probes.

The HTTP server runs in its own threads. Only reading the server's status happens in the
server's gevent hub, as for `dynamo status`, so a slow HTTP client delays no other request.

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
"""The timeout for reading the server's status, below Prometheus' default timeout of 10 s."""
BUCKETS = tuple(2.0**exponent for exponent in range(-13, 6))
"""The upper bounds of the exported duration buckets, from 0.1 ms to 32 s.

Each is also a bound of our finer histograms (`BOUNDS`), so the counts are exact.
"""

Figures = Any
"""A snapshot of a server's status, from which the values of its metrics are read."""
Value = float | Histogram | None
"""The value of a metric, or None if it currently has no value."""


class Metric(NamedTuple):
    """The definition of a Prometheus metric, with a function that reads its value.

    `read` takes the server's status and returns a `Value`. `labels` contains label names
    separated by spaces. With labels, `read` returns a dict from label value to `Value`; its
    keys are strings for one label, and tuples of strings for several. Metric names follow
    https://prometheus.io/docs/practices/naming.
    """

    kind: Literal["gauge", "counter", "histogram"]
    name: str
    meaning: str
    read: Callable[[Figures], Any]
    labels: str = ""


class Exporter:
    """An HTTP server for metrics, which listens at `address` until the process ends.

    It is disabled if `address` is empty. Raises `NodeFailed` if prometheus_client is not
    installed or the port is in use. `server` names the process in these error messages.
    """

    def __init__(self, server: str, address: str) -> None:
        self.is_ready = False
        """Whether the server is ready. While this is false, `/ready` answers with status 503."""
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
        """Register metrics whose values come from the status that `read` returns.

        `read` is called for each HTTP request: in the current thread's gevent hub if
        `in_hub` is true, and otherwise in the HTTP server's thread.
        """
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
            """Log nothing, because frequent readiness probes would fill the log."""

    server = make_server(host, port, application, Server, Handler)
    threading.Thread(target=server.serve_forever, daemon=True).start()


class _Collector:
    """A prometheus_client collector for our metrics, called from the HTTP server's threads."""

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
    """Return a prometheus_client metric family with the current values of `metric`."""
    from prometheus_client import core

    kinds = {
        "gauge": core.GaugeMetricFamily,
        "counter": core.CounterMetricFamily,
        "histogram": core.HistogramMetricFamily,
    }
    family = kinds[metric.kind](metric.name, metric.meaning, labels=metric.labels.split())
    reading = metric.read(figures)
    values: Mapping[Any, Value] = reading if metric.labels else {(): reading}
    for labels, value in values.items():
        label_values = [labels] if isinstance(labels, str) else list(labels)
        if isinstance(value, Histogram):
            family.add_metric(label_values, *_buckets(value))
        elif value is not None:
            family.add_metric(label_values, value)
    return family


def _buckets(histogram: Histogram) -> tuple[list[tuple[str, int]], float]:
    """Return the cumulative count for each bound of `BUCKETS`, and the sum of all values.

    The sum may be off by up to 5%, because each value is rounded to the middle of its bucket.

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
