"""Sockets: the only part of the store that knows zerorpc and gevent.

transport   connections, encryption and queues, for both sides
client      what programs use: `Client`, and the administration of a cluster
server      the driver of a node, and the calls that it serves
wire        the bytes on the network
identity    which cluster a call is meant for
"""
