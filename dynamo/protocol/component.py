"""What the components of a node have in common; see `dynamo.protocol.node`."""

from collections.abc import Callable, Iterable, Iterator
from typing import NamedTuple

from dynamo.disk.write_batch import WriteBatch
from dynamo.protocol.admission.controller import Controller
from dynamo.protocol.cluster.failure_detector import FailureDetector
from dynamo.protocol.cluster.view import View
from dynamo.protocol.messages import Envelope, Handlers
from dynamo.protocol.settings import Settings


class NodeContext(NamedTuple):
    """What the components of one node share."""

    view: View
    staging: WriteBatch
    settings: Settings
    members: FailureDetector
    incarnation: int
    """A new random number at each start of the node, never read from a disk."""
    wall: Callable[[], float]
    """This machine's clock, in seconds since 1970."""
    ids: Iterator[Callable[[], int]]
    """A range of request ids for each `Requester`."""
    admission: Controller


class Requester:
    """A component that sends requests to other nodes, and handles some of theirs."""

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
        """Handle the reply to one of its requests, which may have ended in the meantime."""
        raise NotImplementedError

    def on_lost(self, envelope: Envelope, now: float) -> Iterable[Envelope]:
        """Handle the loss of one of its requests: no reply will come."""
        return []

    def on_progress(self, envelope: Envelope, now: float) -> Iterable[Envelope]:
        """One of its requests is on a slow link: to give it up or repeat it would not help."""
        return []
