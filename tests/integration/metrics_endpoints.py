"""Configure and read the Prometheus endpoints of a cluster's servers."""

import re
import urllib.error
import urllib.request

from dynamo.config import ClusterConfig, load
from mapreduce.cluster.launch.ports import free_ports
from tests.support.waiting import DEADLINE_S


def with_metrics(config: ClusterConfig) -> ClusterConfig:
    """Give every server a port for its metrics."""
    text = config.path.read_text()
    sections = re.findall(r"^\[(?:node|master|worker) .*\]$", text, re.MULTILINE)
    for section, port in zip(sections, free_ports(len(sections))):
        text = text.replace(section, f"{section}\nmetrics = 127.0.0.1:{port}")
    config.path.write_text(text)
    return load(config.path)


def addresses(config: ClusterConfig) -> list[str]:
    return [server.metrics for server in (*config.nodes, *config.masters, *config.workers)]


def read(address: str) -> str:
    with urllib.request.urlopen(f"http://{address}/metrics", timeout=DEADLINE_S) as answer:
        return str(answer.read().decode())
