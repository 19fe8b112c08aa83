"""The argument that each S3 handler receives, and the class that runs a handler.

A handler may block on the store, but never on its HTTP client. A handler that needs the
request body is therefore a generator, which is suspended while it waits (`bodies.Steps`).
"""

from collections.abc import Callable
from typing import NamedTuple

from dynamo.s3.bodies import Arrival, Body, Steps
from dynamo.s3.errors import S3Error
from dynamo.s3.messages import Reply, Request
from dynamo.store import Store


class Call(NamedTuple):
    """An authenticated request, with a `store` client that has the caller's permissions."""

    request: Request
    body: Body
    store: Store
    strict_listings: bool = True
    """Whether a listing fails while a job is publishing output there (see `GatewayConfig`)."""
    buckets: tuple[str, ...] = ()
    """The only buckets that the caller may use, or empty if there is no such restriction.

    Only the credentials of tools are restricted. `store` itself can read all buckets.
    """

    def may_use(self, bucket: str) -> bool:
        return not self.buckets or bucket in self.buckets

    def check_access(self, bucket: str) -> None:
        """Raise AccessDenied if the caller may not use `bucket`, whether or not it exists."""
        if not self.may_use(bucket):
            name = self.store.person
            allowed = ", ".join(self.buckets)
            raise S3Error(
                "AccessDenied", f"{name} may not use the bucket {bucket!r}, only {allowed}"
            )


Run = Callable[[Call], Reply | Steps[Reply]]


class Running:
    """A handler that has been started, and may be waiting for the request body.

    `reply` is set as soon as the handler returns. Several threads may use this object, but
    only one at a time. The handler's exceptions propagate to the calling thread.
    """

    def __init__(self, run: Run, call: Call) -> None:
        result = run(call)
        self.reply: Reply | None = None
        if isinstance(result, Reply):
            self.reply = result
        else:
            self._steps = result
            next(result)

    def take(self, arrival: Arrival) -> None:
        """Pass the next block of the body to the handler, unless it has already returned."""
        if self.reply is None:
            try:
                self._steps.send(arrival)
            except StopIteration as end:
                self.reply = end.value

    def cancel(self) -> None:
        """Stop a handler whose body will not be completed, so that it deletes what it stored."""
        if self.reply is None:
            self._steps.close()
