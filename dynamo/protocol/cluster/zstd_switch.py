"""Switches a cluster from LZ4 to zstd for the chunks of files, once and for good.

Releases up to 0.9.0 take a zstd chunk for a damaged one. So every node must keep those releases
out before any writer stores such a chunk, and the switch has two steps (see `ZstdStage`).

Gossip carries each node's stage. The first member by name *polls*: it gossips with all members at
once, and moves to the next stage when all have answered one poll with its own stage. Earlier
answers are not counted, because a node may have gone back to an old release since. Other nodes,
also new ones, adopt a stage from `REQUIRED` on as soon as they hear of it.
"""

from contextlib import suppress

from dynamo.disk.contract import ZSTD
from dynamo.errors import CorruptData
from dynamo.protocol.component import NodeContext
from dynamo.protocol.messages import ZstdStage

_WRITTEN = b"written"
"""The value of the disk key `ZSTD` in the last stage. Any other value means `REQUIRED`."""


class ZstdSwitch:
    """Advances and stores this node's stage, `View.zstd`."""

    def __init__(self, node: NodeContext) -> None:
        self._view = node.view
        self._staging = node.staging
        self._confirmed: set[str] = set()
        """The members that have answered the current poll with this node's stage."""
        self._has_news = False
        """Whether this node has begun a stage, and has not told the members yet."""
        if node.settings.compression == "zstd":
            self._view.zstd = ZstdStage.CONFIGURED
        with suppress(CorruptData):  # then gossip supplies the stage
            if (stored := self._staging.get(ZSTD)) is not None:
                self._view.zstd = ZstdStage.WRITTEN if stored == _WRITTEN else ZstdStage.REQUIRED

    @property
    def is_polling(self) -> bool:
        view = self._view
        is_under_way = ZstdStage.CONFIGURED <= view.zstd < ZstdStage.WRITTEN
        return is_under_way and not self._staging.read_only and view.me == min(view.members)

    def begin_poll(self) -> bool:
        """Forget earlier answers, and return whether this round of gossip must reach everyone."""
        self._confirmed = {self._view.me}
        self._advance()  # a single node waits for nobody
        has_news = self._has_news
        self._has_news = False
        return has_news or self.is_polling

    def on_answer(self, member: str, stage: ZstdStage) -> bool:
        """Record a member's answer, and return whether the next round of gossip is due at once."""
        self.adopt(stage)
        if stage >= self._view.zstd:
            self._confirmed.add(member)
            self._advance()
        return self._has_news

    def adopt(self, stage: ZstdStage) -> None:
        """Store a later stage. A read-only node can't, so the switch waits for that node."""
        if stage > max(self._view.zstd, ZstdStage.CONFIGURED) and not self._staging.read_only:
            self._view.zstd = stage
            self._staging.put(ZSTD, _WRITTEN if stage is ZstdStage.WRITTEN else b"", durable=True)

    def _advance(self) -> None:
        view = self._view
        while self.is_polling and self._confirmed.issuperset(view.members):
            self.adopt(ZstdStage(view.zstd + 1))
            self._confirmed = {view.me}
            self._has_news = True
