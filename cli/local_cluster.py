"""Re-exports that keep users' copies of examples from earlier releases working."""

from mapreduce.cluster.launch.loopback import write_config
from mapreduce.cluster.launch.ports import free_ports

__all__ = ["free_ports", "write_config"]
