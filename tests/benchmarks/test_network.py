"""Tests that jobs send no more bytes between hosts than the benchmark has published."""

import pytest

from benchmarks.cluster_jobs import network
from tests.integration.namespaces import why_no_namespaces

AIMS = {"read": 0.1, "convert": 2.1, "sort": 3.0}
MARGIN = 0.1
"""How much more each job may send: this share of its aim, or of the input if that is more."""


@pytest.mark.long
def test_jobs_send_few_bytes_between_eight_hosts():
    if reason := why_no_namespaces():
        pytest.skip(reason)
    sent = {name: traffic.per_byte for name, traffic in network.measure(8, 800).items()}
    assert all(sent[name] <= aim + MARGIN * max(1, aim) for name, aim in AIMS.items()), sent
