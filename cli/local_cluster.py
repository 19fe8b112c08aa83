"""Aliases that copies of earlier examples import."""

from mapreduce.cluster.launch.loopback import write_config
from mapreduce.cluster.launch.ports import free_ports

__all__ = ["free_ports", "write_config"]
