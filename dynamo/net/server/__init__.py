"""A node as a server process: its driver, its zerorpc calls and its metrics.

Read `loop.py` first: it connects the node's state machine to the sockets and the disk.
`node_server.py` starts the process.
"""
