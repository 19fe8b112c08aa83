"""Connections between processes: sockets, their keys, zerorpc and bounded queues."""
