"""A simulated client for single requests that are not part of the checked history."""

from collections.abc import Callable
from itertools import count

from dynamo.protocol.messages import Envelope, Message, Progress
from dynamo.simulation.world import World


class Caller:
    """Sends each request once, and keeps the replies by request id."""

    def __init__(self, name: str, world: World) -> None:
        self.replies: dict[int, Message] = {}
        self._name = name
        self._world = world
        # Each caller has its own range of ids, because ladder diagrams match replies by id.
        self._ids = count(len(world.network.receivers) << 34)
        world.network.receivers[name] = self._receive

    def send(
        self, node: str, kind: Callable[..., Message], *fields: object, **options: object
    ) -> int:
        """Send a request of the class `kind`, and return its id."""
        request = kind(next(self._ids), *fields, **options)
        self._world.network.send(Envelope(self._name, node, request))
        return request.id

    def call(
        self, node: str, kind: Callable[..., Message], *fields: object, **options: object
    ) -> Message | None:
        """Send a request, and run the world until its reply arrives. Return None if none does."""
        id = self.send(node, kind, *fields, **options)
        limit_s = 2 * self._world.plan.settings.timeout_s
        self._world.clock.run(until=lambda: id in self.replies, for_s=limit_s)
        return self.replies.get(id)

    def _receive(self, envelope: Envelope) -> bool:
        if not isinstance(envelope.message, Progress):
            self.replies[envelope.message.id] = envelope.message
        return True
