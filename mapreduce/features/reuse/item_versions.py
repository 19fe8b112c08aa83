"""Per-block versions of an `Items` input, so that editing an item reruns only its own task."""

import contextlib
import hashlib
import itertools
from functools import partial
from pathlib import Path

from dynamo import files
from dynamo.store import Store
from mapreduce.api.items import OFFSET_BYTES
from mapreduce.data.inputs import numbers, seekable
from mapreduce.data.inputs.sources import BLOCK_BYTES
from mapreduce.engine.plan.specs import ITEMS_FILE
from mapreduce.engine.runs.run import Run


def block_versions(store: Store, run: Run, path: str) -> dict[int, str]:
    """Return each block's digest, keyed by the index of the block's first item.

    The result is empty if the side file with the items has changed since it was submitted.
    """
    count, items_per_block, digest = numbers.parsed(path)
    side = next(sent.path for sent in run.spec.files if sent.name == ITEMS_FILE + digest)
    starts = range(0, count, items_per_block)
    with contextlib.ExitStack() as stack:
        if run.files == "local":
            file = seekable.of_file(stack.enter_context(Path(side).open("rb")))
        else:
            manifest = files.stat(store, side)
            file = seekable.SeekableFile(
                partial(files.read_range, store, manifest), manifest.size_bytes
            )
        whole, blocks = _digests(file, len(starts))
    return dict(zip(starts, blocks)) if whole.startswith(digest) else {}


def _digests(file: seekable.SeekableFile, count: int) -> tuple[str, list[str]]:
    """Return the digests of the whole file and of its `count` blocks, reading it once."""
    offsets = [file.read(OFFSET_BYTES) for _ in range(count)]
    whole = hashlib.sha256(b"".join(offsets))
    blocks = []
    for start, stop in itertools.pairwise([*map(int.from_bytes, offsets), file.size_bytes]):
        block = hashlib.sha256()
        while start < stop and (data := file.read(min(BLOCK_BYTES, stop - start))):
            start += len(data)
            block.update(data)
            whole.update(data)
        blocks.append(block.hexdigest())
    return whole.hexdigest(), blocks
