"""Nodes with deliberately broken replicas, which the checkers must detect."""

from typing import Any

import msgspec

from dynamo.disk.contract import copy_key
from dynamo.disk.record import Copy
from dynamo.protocol.messages import Item, Put
from dynamo.protocol.node import Node
from dynamo.protocol.replica.replica import Replica
from dynamo.values.versions import NOTHING_SEEN


class BrokenReplicaNode(Node):
    """A node with a broken replica."""

    replica_type: type[Replica] = Replica

    def __init__(self, *arguments: Any, **extra: Any) -> None:
        super().__init__(*arguments, **extra)
        self.replica.__class__ = self.replica_type


class ForgetfulReplica(Replica):
    """Ignores the context of a put."""

    def _updated(self, copy: Copy, item: Item, put: Put) -> Copy:
        context = NOTHING_SEEN if item.context else item.context
        return super()._updated(copy, msgspec.structs.replace(item, context=context), put)


class IgnoresContexts(BrokenReplicaNode):
    replica_type = ForgetfulReplica


class ForgetfulOfDeletes(Replica):
    """Drops tombstones immediately, so that any old copy brings the key back."""

    def _stage(self, key: str, copy: Copy, *arguments: Any, **options: Any) -> None:
        super()._stage(key, copy, *arguments, **options)
        if all(version.value is None for version in copy.siblings.versions):
            self._staging.delete(copy_key(self._view.partition_of(key), key))


class Resurrects(BrokenReplicaNode):
    replica_type = ForgetfulOfDeletes
