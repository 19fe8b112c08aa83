"""Finds the types of partition columns that jobs have recorded (`formats.partition_types`).

The record is in the `_SUCCESS` of an output, which may be above the input's folder. Only files that
are named like parts can belong to an output, so other programs' tables usually cost no request.
"""

import contextlib
import functools
import json
import posixpath
from collections.abc import Sequence
from typing import Any

import mapreduce.data.inputs.probes as probes
from dynamo.markers import refusal
from mapreduce.data.formats.partition_types import record_in
from mapreduce.data.inputs.naming import split_glob
from mapreduce.data.inputs.publishing import InCommit
from mapreduce.data.inputs.sources import InputFile, InputSource
from mapreduce.data.locations import PUBLISHING, SUCCESS, Archives, join_file, split_file
from mapreduce.data.outputs import appends
from mapreduce.data.outputs.parts import is_part
from mapreduce.data.slices import Slice, Source
from mapreduce.errors import InputChanged, InputMissing


def with_records(
    source: InputSource, kind: Source, input_path: str, files: Sequence[InputFile]
) -> list[InputFile]:
    """Return the files, with `partition_types` set on those that a job wrote to a partition.

    Raises `InCommit` if the output is being replaced.
    """
    search = OutputSearch(source, kind, input_path)

    def described(file: InputFile) -> InputFile:
        if "=" not in file.path and "%3D" not in file.path:
            return file
        summary, is_partitioned = search.output_of(file.path)
        record = record_in(summary) if is_partitioned else ()
        return file if summary is None else file._replace(partition_types=record)

    return list(map(described, files))


class OutputSearch:
    """A search for the outputs that contain the files of one input."""

    def __init__(self, source: InputSource, kind: Source, input_path: str) -> None:
        self._source = source
        self._kind = kind
        self._input_folder = split_glob(input_path, lambda path: False)[0]
        self._summary_in = functools.cache(self._read_summary)
        self._levels: dict[str, int | None] = {}
        """For each folder above partition folders, how far below it the outputs are.

        The first file decides, so that a table does not cost a request for each of its folders.
        """

    def output_of(self, path: str) -> tuple[appends.Summary | None, bool]:
        """Return the summary of a file's output, and whether the file is in a folder below it."""
        folder, name, outer = split_file(path)
        if not is_part(name):
            return None, False
        chain = [folder]
        while probes.is_partition(chain[0]):
            chain.insert(0, posixpath.dirname(chain[0]))
        if chain[0] not in self._levels:
            found = (n for n, above in enumerate(chain) if self._summary_in(above, outer))
            self._levels[chain[0]] = next(found, None)
        if (level := self._levels[chain[0]]) is None:
            return None, False
        return self._summary_in(chain[level], outer), level < len(chain) - 1

    def _read_summary(self, folder: str, outer: Archives) -> appends.Summary | None:
        """Return the summary of the output in `folder`, or None if it is no job's output."""

        def read(name: str) -> bytes | None:
            look = functools.partial(self._read, join_file(folder, name, outer))
            return probes.probe(look, self._input_folder, may_be_refused=True)

        content = read(SUCCESS)
        if content is None and (marker := read(PUBLISHING)) is not None:
            # While an append commits, its marker stands in for `_SUCCESS`.
            if not appends.log_in(summary := _decoded(marker)):
                raise InCommit(refusal(folder))
            return summary
        # A commit may have ended between the two reads.
        summary = _decoded(read(SUCCESS) if content is None else content)
        return summary if "job" in summary else None

    def _read(self, path: str) -> bytes | None:
        try:
            file = next((file for file in self._source.find(path, 1 << 62) if not file.name), None)
            if file is None or not (size_bytes := file.size_bytes):
                return file and b""
            part = Slice(
                file.path, 0, size_bytes, version=file.version, source=self._kind, splittable=False
            )
            self._source.prepare([part])
            return b"".join(self._source.read(part, 0, size_bytes))
        except InputMissing:
            return None
        except (InputChanged, FileNotFoundError):
            raise InCommit(refusal(posixpath.dirname(path))) from None


def _decoded(content: bytes | None) -> dict[str, Any]:
    with contextlib.suppress(ValueError):
        if isinstance(summary := json.loads(content or b""), dict):
            return summary
    return {}
