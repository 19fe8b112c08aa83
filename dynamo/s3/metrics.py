"""The Prometheus metrics of an S3 gateway."""

import threading
from collections import Counter
from dataclasses import dataclass, field, replace

from dynamo.net.server.exporter import Metric

METRICS = (
    Metric("counter", "dynamo_s3_requests_total", "Requests that have ended, by call and status.",
           lambda counts: counts.requests, "call status"),
    Metric("counter", "dynamo_s3_received_bytes_total", "Bytes in the bodies of requests.",
           lambda counts: counts.received_bytes),
    Metric("counter", "dynamo_s3_sent_bytes_total", "Bytes in the bodies of replies.",
           lambda counts: counts.sent_bytes),
)  # fmt: skip


@dataclass
class Counts:
    """Thread-safe counters of a gateway's requests and transferred bytes."""

    requests: Counter[tuple[str, str]] = field(default_factory=Counter)
    received_bytes: int = 0
    sent_bytes: int = 0
    _lock: threading.Lock = field(default_factory=threading.Lock)

    def add(self, call: str, status: int, received_bytes: int, sent_bytes: int) -> None:
        with self._lock:
            self.requests[call, str(status)] += 1
            self.received_bytes += received_bytes
            self.sent_bytes += sent_bytes

    def copy(self) -> "Counts":
        with self._lock:
            return replace(self, requests=self.requests.copy())
