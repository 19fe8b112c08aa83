"""The network layer: the only part of the store that uses zerorpc and gevent.

Read `transport/link.py` first, then `server/loop.py` and `client/client.py`.

transport   connections, encryption and queues, for both sides
client      what programs use: `Client`, and the administration of a cluster
server      the driver of a node, and the calls that it serves
wire        the bytes on the network
identity    which cluster a call is meant for
"""
