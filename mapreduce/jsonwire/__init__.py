"""A small, standalone master and worker that exchange JSON messages over sockets.

docs/origins/json-protocol.md describes the protocol. Read `messages.py` first, then `master.py`.
"""
