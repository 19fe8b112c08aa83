"""The shared state and the base class of a node's components; see `dynamo.protocol.node`."""

from collections.abc import Callable, Iterable, Iterator
from typing import NamedTuple

from dynamo.disk.write_batch import WriteBatch
from dynamo.protocol.admission.controller import Controller
from dynamo.protocol.cluster.failure_detector import FailureDetector
from dynamo.protocol.cluster.view import View
from dynamo.protocol.messages import Envelope, Handlers
from dynamo.protocol.settings import Settings


class NodeContext(NamedTuple):
    """The state that all components of one node share."""

    view: View
    staging: WriteBatch
    """Collects the writes of the current step, which the driver commits afterwards."""
    settings: Settings
    members: FailureDetector
    incarnation: int
    """A random number that identifies this start of the node. It is never read from disk."""
    wall: Callable[[], float]
    """Returns this machine's wall-clock time, in seconds since 1970."""
    ids: Iterator[Callable[[], int]]
    """Yields a request id generator for each `Requester`. Their ids never overlap."""
    admission: Controller


class Requester:
    """Base class of the components that send requests to other nodes.

    A subclass lists the incoming requests that it serves in `handlers`.
    """

    def __init__(self, node: NodeContext) -> None:
        self.handlers: Handlers = {}
        self._view = node.view
        self._staging = node.staging
        self._settings = node.settings
        self._members = node.members
        self._admission = node.admission
        self._wall = node.wall
        self._next_id = next(node.ids)

    def on_reply(self, envelope: Envelope, now: float) -> Iterable[Envelope]:
        """Handle a reply to this component's request, which may already have ended."""
        raise NotImplementedError

    def on_lost(self, envelope: Envelope, now: float) -> Iterable[Envelope]:
        """Handle the news that a request of this component will never be answered."""
        return []

    def on_progress(self, envelope: Envelope, now: float) -> Iterable[Envelope]:
        """Handle the news that a request of this component is advancing over a slow link.

        Abandoning or resending such a request would not help.
        """
        return []
