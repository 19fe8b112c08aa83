"""Stores the list of parts that were rewritten to a common schema (see `engine.runs.schemas`).

Every leader must publish the same parts. So their list is stored as a file without a path, whose
manifest is in the decision to commit. The sweep after the run deletes it with all unused parts.
"""

from collections.abc import Sequence

import msgspec

from dynamo import files
from dynamo.store import Store
from mapreduce.data.outputs import Part
from mapreduce.engine.plan.specs import RewriteTask
from mapreduce.engine.runs import schemas
from mapreduce.engine.runs.run import Run


def begin(
    store: Store, run: Run, parts: Sequence[Part], errand: str, sandboxed: bool
) -> tuple[list[Part], list[RewriteTask]]:
    """Plan the rewriting to a common schema. Return rewritten empty parts, and tasks for others."""
    return schemas.unify(run, run.open_output(store), parts, errand, sandboxed=sandboxed)


def write(store: Store, run: Run, parts: Sequence[Part]) -> bytes:
    """Store the list of the new parts. Returns its manifest."""
    with files.Writer(store, owner=run.id) as writer:
        writer.write(msgspec.msgpack.encode({part.name: part for part in parts}))
    return msgspec.msgpack.encode(writer.manifest)


def read(store: Store, encoded_manifest: bytes) -> dict[str, Part]:
    """Return the rewritten parts by name, given the manifest that `write` returned."""
    manifest = msgspec.msgpack.decode(encoded_manifest, type=files.Manifest)
    content = b"".join(files.read_range(store, manifest, 0, manifest.size_bytes))
    return msgspec.msgpack.decode(content, type=dict[str, Part])
