"""The network layer: the only part of the store that uses zerorpc and gevent.

Read `transport/link.py` first, then `server/loop.py` and `client/client.py`.

transport   connections, encryption and queues, for both sides
client      what programs use: `Client`, and the administration of a cluster
server      the driver of a node, and the calls that it serves
wire        the bytes on the network
identity    which cluster a call is meant for

Every queue has a size limit, so that overload can't exhaust a process's memory:

    what waits                                   limit
    messages from clients, and from other nodes  `queue.LIMIT_BYTES` for each of the two inboxes
    the requests and the reads of one step       `loop.STEP_BYTES` each
    requests that a node is coordinating         `Settings.pending_bytes`, and 20,000 requests
    postponed bulk work                          a separate limit of the same size
    replies that callers have not fetched        `loop.ANSWERS_BYTES`
    unanswered requests to one member            `link.IN_FLIGHT_LIMIT_BYTES`
    hints in flight to one owner                 `Settings.handoff_bytes`
    the keys of one multi-key call               two windows of up to `flow_control.MAX_KEYS`
    the puts of one client                       `write_window.WINDOW_BYTES` for bulk work, and the
                                                 same for all other puts
    `put_async` and `get_async` calls            `router.IN_FLIGHT_LIMIT_BYTES`; further calls fail
                                                 with `Overloaded`
    one frame of messages                        `wire.FRAME_LIMIT_BYTES`; a larger message is sent
                                                 in a frame by itself
    one remote call                              65 MiB to a node, and 32 MiB to a master; see
                                                 `rpc.Server`
    queued calls of one connection               `rpc.WAITING`

A value that is in several queues is held in memory only once. A node declines a request that has
spent more than half of its timeout in the inbox, because it might time out halfway through.
"""
