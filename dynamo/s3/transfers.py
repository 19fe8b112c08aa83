"""Moves large bodies between clients and the store.

While a transfer waits for its client, it keeps only about `SLICE_BYTES` in memory. When the
client is ready, the transfer takes a turn with large buffers (see `buffer_limits`). At the end of
the turn, an upload stores its buffered data, and a download discards the data that it read ahead.
"""

from collections.abc import Awaitable, Callable, Generator
from functools import partial
from typing import Any

from dynamo import files
from dynamo.errors import CorruptData
from dynamo.s3.bodies import Arrival
from dynamo.s3.buffer_limits import TURN_BYTES, Lanes, Turn
from dynamo.s3.call import Running
from dynamo.s3.exchange import Exchange
from dynamo.s3.messages import SLICE_BYTES, Download, Reply

BLOCK_BYTES = 1 << 20
"""The block size in which uploads are passed to threads. A switch per packet would be too slow."""

InThread = Callable[[Callable[[], Any]], Awaitable[Any]]


class Transfers:
    def __init__(self, in_thread: InThread) -> None:
        self._in_thread = in_thread
        self._lanes = Lanes()

    async def receive(self, exchange: Exchange, running: Running) -> Reply:
        """Feed the request body to a running handler, and return the handler's reply."""
        try:
            while running.reply is None:
                await exchange.gather(SLICE_BYTES)
                if exchange.has_all:  # a small remainder need not wait for large buffers
                    await self._in_thread(partial(running.take, Arrival(exchange.take(), True)))
                else:
                    async with self._lanes.turn() as turn:
                        await self._receive_blocks(exchange, running, turn)
        except Exception:
            await self._in_thread(running.cancel)
            raise
        return running.reply

    async def _receive_blocks(self, exchange: Exchange, running: Running, turn: Turn) -> None:
        is_over = False
        while not is_over and running.reply is None:
            await turn.wait(partial(exchange.gather, BLOCK_BYTES))
            block = exchange.take()
            turn.moved_bytes += len(block)
            is_over = turn.is_over and not exchange.has_all
            await self._in_thread(partial(running.take, Arrival(block, exchange.has_all, is_over)))

    async def send(self, exchange: Exchange, reply: Reply, download: Download) -> None:
        """Stream a download to the client.

        The first block is read before the status is sent, so that a failure of that read can
        still be reported as an error reply.
        """
        store, file, offset, stop = download
        likely_bytes = SLICE_BYTES  # an estimate of how much the client reads without stalling
        while offset < stop and not exchange.connection.is_lost:
            await exchange.drain()
            async with self._lanes.turn() as turn:
                end = min(offset + likely_bytes, stop) if turn.is_crowded() else stop
                await self._send_range(exchange, reply, Download(store, file, offset, end), turn)
            offset += turn.moved_bytes
            likely_bytes = min(max(2 * turn.moved_bytes, SLICE_BYTES), TURN_BYTES)
        await exchange.drain()
        await exchange.send(b"", has_more=False)

    async def _send_range(
        self, exchange: Exchange, reply: Reply, download: Download, turn: Turn
    ) -> None:
        blocks = _blocks_of(download)
        try:
            while block := await self._in_thread(partial(next, blocks, b"")):
                if not await _send_block(exchange, reply, block, turn):
                    break
        except Exception:
            await self._in_thread(blocks.close)
            raise
        if block:
            await self._in_thread(blocks.close)  # in a thread, as it waits for pending reads


def _blocks_of(download: Download) -> Generator[bytes, None, None]:
    """Yield the blocks of a download, and raise `CorruptData` if their total size is wrong.

    The check is needed because any user can write a manifest with a wrong size.
    """
    left_bytes = download.stop - download.start
    for block in filter(None, files.read_range(*download)):
        left_bytes -= len(block)
        yield block
    if left_bytes:
        raise CorruptData("the chunks of this file don't have the size that its manifest says")


async def _send_block(exchange: Exchange, reply: Reply, block: bytes, turn: Turn) -> bool:
    """Send a block in slices, and return whether the next block may follow in this turn.

    Sending stops within the block if the client stalls or disconnects. The bytes that were
    actually sent are added to `turn.moved_bytes`.
    """
    connection = exchange.connection
    if not exchange.has_replied:
        await exchange.reply(reply, b"", has_more=True)
    for offset in range(0, len(block), SLICE_BYTES):
        if not connection.writable.is_set():
            await turn.wait(exchange.drain)
        if not connection.writable.is_set() or connection.is_lost:
            return False
        part = block[offset : offset + SLICE_BYTES]
        await exchange.send(part, has_more=True)
        turn.moved_bytes += len(part)
    return not turn.is_over
