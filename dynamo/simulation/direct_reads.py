"""A simulated get without a coordinator, which models `dynamo.net.client.direct_reads`."""

from dynamo.protocol.messages import Envelope, Get, GetReply
from dynamo.values.versions import Siblings, without_values


class DirectRead:
    """Collects the replies of the owners that a client has asked directly."""

    def __init__(self, request: Get) -> None:
        self.request = request
        self._copies: dict[str, Siblings] = {}
        self._is_refused = False

    def add(self, reply: Envelope) -> None:
        if isinstance(reply.message, GetReply) and reply.message.siblings:
            self._copies[reply.sender] = reply.message.siblings[0]
        else:
            self._is_refused = True

    @property
    def has_ended(self) -> bool:
        return self._is_refused or len(self._copies) == len(self.request.asked)

    def agreed_copy(self) -> Siblings | None:
        """Return the result of a read that has ended, or None if it needs a coordinator."""
        if self._is_refused:
            return None
        first, *others = (self._copies[node] for node in self.request.asked)
        return first if all(other == without_values(first) for other in others) else None
