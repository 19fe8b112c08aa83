"""A node of the store as a state machine, without sockets, clocks or randomness of its own.

Read `node.py` first, then follow a put through `requests/coordinator.py`, `requests/put.py`
and `replica/replica.py`. All messages are defined in `messages.py`.
"""
