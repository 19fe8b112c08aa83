"""Nodes whose replicas disagree, for the tests of listings and scans."""

from collections import Counter
from dataclasses import replace

from dynamo.files import listing
from dynamo.net.client import paging
from dynamo.protocol.messages import Envelope, ListKeysReply
from dynamo.store import MemoryStore
from dynamo.values.versions import EMPTY, NOTHING_SEEN, update
from tests.dynamo.protocol.bench import SETTINGS, Bench, ring_of

LIVE = update(EMPTY, None, "", b"value", 1.0)
DELETED = update(LIVE, None, "", None, 2.0)
REWRITTEN = update(DELETED, None, "", b"again", 3.0)
EXPIRED = update(LIVE, None, "", b"brief", 2.5, expires_at=4.0)
CONCURRENT = update(DELETED, NOTHING_SEEN, "n9-1-1", b"sibling", 2.7)


class Nodes(MemoryStore):
    """A store that lists keys through real nodes, with repair disabled.

    Gets are answered from memory, and counted.
    """

    def __init__(self, count=3, down=()):
        super().__init__()
        self.ring = ring_of(count)
        settings = replace(SETTINGS, summarize=listing.summarize)
        self.up = {n: Bench(n, self.ring, settings) for n in self.ring.members if n not in down}
        self.counts = Counter()
        for bench in self.up.values():
            bench.now = 5.0

    def hold(self, key, copy, names=None):
        for name in self.up.keys() & (names or self.ring.preference_list(key, 3)):
            self.up[name].node.replica.merge(key, copy, durable=True)
            self.up[name].step()

    def _write(self, key, value, options):
        written = super()._write(key, value, options)
        self.hold(key, self._copies[key])
        return written

    def _read(self, key, options):
        self.counts["gets"] += 1
        return super()._read(key, options)

    def _entries(self, wanted, options):
        return paging.entries(self._ask, wanted, options)

    def _ask(self, request):
        self.counts["pages"] += 1
        under_way = [Envelope("client", min(self.up), request)]
        for envelope in under_way:
            self.counts[type(envelope.message)] += 1
            if isinstance(envelope.message, ListKeysReply):
                return envelope.message
            if envelope.receiver in self.up:
                under_way += self.up[envelope.receiver].step(envelope).envelopes
        raise AssertionError("no page has come")
