"""Outputs: folders of parts. The commit makes the parts of the successful attempts visible.

Start with `contract`, which defines the interface and the commit protocol.
"""

from pathlib import Path

from dynamo.store import Store
from mapreduce.data.locations import KEYS, Files, check_not_collapsed, is_url
from mapreduce.data.outputs.contract import Output, PartWriter
from mapreduce.data.outputs.home import Home
from mapreduce.data.outputs.parts import (
    Part,
    check_output_name,
    holds_output,
    is_main,
    merged_name,
    named_output_of,
    named_part_name,
    part_name,
)
from mapreduce.data.outputs.tree import TreeOutput

__all__ = [
    "Output",
    "Part",
    "PartWriter",
    "check_output_name",
    "holds_output",
    "is_main",
    "is_remote",
    "merged_name",
    "named_output_of",
    "named_part_name",
    "open_output",
    "part_name",
]

_FILE = "file://"


def open_output(
    kind: Files,
    path: str,
    store: Store,
    run: str = "",
    owner: str = "",
    *,
    update: str = "",
    writer: str = "",
    home: Home | None = None,
    is_intermediate: bool = False,
) -> Output:
    """Return the `Output` for an fsspec URL, `keys:PREFIX` or a plain path.

    `kind` says whether plain paths are local or in the store. `run` is the run that writes
    the output, and `owner` the user who owns its job. `is_intermediate` means that only later
    steps of the run read the folder. See `Output` for the other arguments.
    """
    check_not_collapsed(path)
    output = _open(kind, path, store, run, owner, is_intermediate)
    output.update = update
    output.writer = writer
    output.home = home or Home()
    return output


def is_remote(path: str) -> bool:
    """Return whether a path is a URL other than file://."""
    return is_url(path) and not path.startswith(_FILE)


def _open(
    kind: Files, path: str, store: Store, run: str, owner: str, is_intermediate: bool
) -> Output:
    # Imported at first use, because importing fsspec takes longer than a small task.
    if kind == "store" and path.startswith(KEYS):
        from mapreduce.data.outputs.keys import KeysOutput

        return KeysOutput(store, path, run)
    if kind == "store" and not (path.startswith(_FILE) or is_url(path)):
        from mapreduce.data.outputs.store import StoreOutput

        return StoreOutput(store, path, run, owner)
    tree = _open_tree(path, is_intermediate)
    if hasattr(store, "confirmed_time"):  # a `FencedStore`
        tree.check_leader = store.confirmed_time
    return tree


def _open_tree(path: str, is_intermediate: bool) -> TreeOutput:
    if is_remote(path):
        from mapreduce.data.outputs.in_place import InPlaceOutput
        from mapreduce.data.outputs.url import UrlOutput

        return InPlaceOutput(path) if is_intermediate else UrlOutput(path)
    from mapreduce.data.outputs.folder import FolderOutput

    return FolderOutput(Path(path.removeprefix(_FILE)))
