"""The checked options of puts, gets and listings.

Only a cluster uses `n`, `r`, `w` and `timeout_s`, so those are checked when its client builds a
request.
"""

from collections.abc import Callable, Sequence
from typing import Literal

import msgspec
from msgspec.structs import force_setattr

from dynamo.arguments import check_context, check_string, check_ttl
from dynamo.errors import RequestError
from dynamo.values.groups import group_of
from dynamo.values.versions import Context

PAGE_KEYS = 1000
"""The number of keys in one page of a long listing."""

Resolver = Literal["siblings", "last_write"] | Callable[[Sequence[bytes]], bytes]
"""How a get treats siblings.

It returns all of them, only the newest by the writers' clocks, or the result of a function
that receives the values, newest first.
"""


class ReadOptions(msgspec.Struct, frozen=True):
    """The options of a get or a list; see `dynamo.store.Store`."""

    n: int | None = None
    r: int | None = None
    timeout_s: float | None = None


class Listing(msgspec.Struct, frozen=True):
    """What to list; see `dynamo.store.Store.list`."""

    prefix: str
    after: str = ""
    delimiter: str = ""
    expected: int = PAGE_KEYS
    """How many entries the caller will probably take: the size of the first page."""
    summary: str = ""
    """The kind of summary that nodes are to make of each value: see `dynamo.files.listing`."""

    def __post_init__(self) -> None:
        prefix: object = self.prefix
        if not isinstance(prefix, tuple):  # `MemoryStore` accepts a tuple, like `str.startswith`
            force_setattr(self, "prefix", check_string("prefix", self.prefix))
        force_setattr(self, "after", check_string("after", self.after or ""))
        force_setattr(self, "delimiter", check_string("delimiter", self.delimiter or ""))

    def group_of(self, key: str) -> str:
        return group_of(key, self.prefix, self.delimiter)


class PutOptions(msgspec.Struct, frozen=True):
    """The checked options of a put; see `dynamo.store.Store.put`."""

    context: Context | None = None
    n: int | None = None
    w: int | None = None
    timeout_s: float | None = None
    durable: bool | None = None
    ttl_s: float | None = None
    ephemeral: bool = False
    if_absent: bool = False
    if_context: Context | None = None
    written_at: float = 0.0
    """A fixed Unix timestamp for the write, or 0 to let the store choose it.

    With a fixed timestamp, the write fails with `Overtaken` if the key has a newer write. See
    `dynamo.fencing`.
    """

    def __post_init__(self) -> None:
        if self.ttl_s is not None:
            force_setattr(self, "ttl_s", check_ttl(self.ttl_s))
        if self.context is not None:
            force_setattr(self, "context", check_context("context", self.context))
        if self.if_context is not None:
            force_setattr(self, "if_context", check_context("if_context", self.if_context))
        force_setattr(self, "ephemeral", bool(self.ephemeral))
        force_setattr(self, "if_absent", bool(self.if_absent))
        if self.ephemeral and self.ttl_s is None:
            raise RequestError(
                "an ephemeral put needs `ttl_s`, the number of seconds after which it expires"
            )
        conditions = (self.context is not None, self.if_absent, self.if_context is not None)
        if sum(conditions) > 1:
            raise RequestError("give only one of `context`, `if_absent` and `if_context`")

    @property
    def seen(self) -> Context | None:
        """The context that is sent with the put."""
        return self.context if self.if_context is None else self.if_context

    @property
    def fsync(self) -> bool:
        """Whether the put waits for fsync; by default all except ephemeral puts do."""
        return not self.ephemeral if self.durable is None else bool(self.durable)

    def expires_at(self, written_at: float) -> float:
        """Return the Unix time at which a put made at `written_at` expires, or 0 for never."""
        return 0.0 if self.ttl_s is None else written_at + self.ttl_s


def check_resolver(resolver: Resolver) -> None:
    """Raise `RequestError` if `resolver` is invalid."""
    if resolver not in ("siblings", "last_write") and not callable(resolver):
        raise RequestError(
            '`resolver` must be "siblings", "last_write" '
            f"or a function of the values, not {resolver!r}"
        )
