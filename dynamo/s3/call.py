"""What each call gets, and how it is run.

A call is a function that blocks on the store, and never on its client. One that needs the body of
its request is a generator: it is suspended whenever it waits for more bytes (`bodies.Steps`).
"""

from collections.abc import Callable
from typing import NamedTuple

from dynamo.s3.bodies import Arrival, Body, Steps
from dynamo.s3.errors import S3Error
from dynamo.s3.messages import Reply, Request
from dynamo.store import Store


class Call(NamedTuple):
    """A request whose signature is right. `store` has the rights of its person."""

    request: Request
    body: Body
    store: Store
    strict_listings: bool = False
    """As in `GatewayConfig`."""
    buckets: tuple[str, ...] = ()
    """A tool may use only these, although `store` reads all. Empty for a person."""

    def may_use(self, bucket: str) -> bool:
        return not self.buckets or bucket in self.buckets

    def check_access(self, bucket: str) -> None:
        """The error does not tell whether the bucket exists."""
        if not self.may_use(bucket):
            name = self.store.person
            own = ", ".join(self.buckets)
            raise S3Error("AccessDenied", f"{name} may not use the bucket {bucket!r}, only {own}")


Run = Callable[[Call], Reply | Steps[Reply]]


class Running:
    """A call that has begun. It has its `reply` at once, or after the last of its body. One thread
    after another may use it; they get the errors of the call."""

    def __init__(self, run: Run, call: Call) -> None:
        result = run(call)
        self.reply: Reply | None = None
        if isinstance(result, Reply):
            self.reply = result
        else:
            self._steps = result
            next(result)

    def take(self, arrival: Arrival) -> None:
        if self.reply is None:
            try:
                self._steps.send(arrival)
            except StopIteration as end:
                self.reply = end.value

    def cancel(self) -> None:
        """The rest of the body will not come, so the call deletes what it has stored."""
        if self.reply is None:
            self._steps.close()
