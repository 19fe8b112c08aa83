"""Outputs: folders of parts. The commit makes the parts of the successful attempts visible."""

from pathlib import Path

from dynamo.store import Store
from mapreduce.data.locations import KEYS, Files, is_url
from mapreduce.data.outputs.contract import Output, PartWriter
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

__all__ = [
    "Output",
    "Part",
    "PartWriter",
    "check_output_name",
    "holds_output",
    "is_main",
    "merged_name",
    "named_output_of",
    "named_part_name",
    "open_output",
    "part_name",
]

_FILE = "file://"


def open_output(kind: Files, path: str, store: Store, run: str = "") -> Output:
    """The output folder at `path`, which is an fsspec URL, keys:PREFIX or a plain path; `kind`
    says where plain paths are. `run` is the run that writes the output."""
    # Imported at first use, because importing fsspec takes longer than a small task.
    if kind == "store" and path.startswith(KEYS):
        from mapreduce.data.outputs.keys import KeysOutput

        return KeysOutput(store, path, run)
    if path.startswith(_FILE):
        kind, path = "local", path.removeprefix(_FILE)
    elif is_url(path):
        from mapreduce.data.outputs.url import UrlOutput

        return UrlOutput(path)
    if kind == "store":
        from mapreduce.data.outputs.store import StoreOutput

        return StoreOutput(store, path, run)
    from mapreduce.data.outputs.folder import FolderOutput

    return FolderOutput(Path(path))
