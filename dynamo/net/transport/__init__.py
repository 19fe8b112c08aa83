"""Connections between processes: sockets, encryption, zerorpc and bounded queues.

Read `link.py` first. It builds on `connection.py` and `rpc_client.py`; `rpc.py` is the server side.
"""
