"""What each call gets."""

from typing import NamedTuple

from dynamo.s3.bodies import Body
from dynamo.s3.messages import Request
from dynamo.store import Store


class Call(NamedTuple):
    """A request whose signature is right. `store` has the rights of its person."""

    request: Request
    body: Body
    store: Store
