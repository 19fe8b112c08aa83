"""The first lines of a table, from which every slice learns how the file was saved."""

import dataclasses
import itertools
import re
from typing import NamedTuple

from mapreduce.data.formats.ranges import HEAD_BYTES, BlocksReader, whole_file
from mapreduce.data.formats.text import binary_files
from mapreduce.data.formats.text.textfile import LineFormat

SAMPLE_LINES = 60
_QUOTED = re.compile(r'"[^"]*(?:"|\Z)')


class SampledLines(NamedTuple):
    """Lines without their ends."""

    texts: list[str]
    positions: list[int]
    """The position of each line in the file, and finally the end of the last one."""

    def end_with_cr(self, *, has_quoting: bool) -> bool:
        """True if they are really one line, in which CR alone separates several."""
        text = "\n".join(self.texts)
        if "\r" not in text:
            return False
        unquoted = _QUOTED.sub("", text) if has_quoting else text
        return "\n" not in unquoted and "\r" in unquoted[:-1]


def sampled_lines(line_format: LineFormat, path: str, head: bytes) -> SampledLines:
    """The first lines in the head of a file. A line that goes on after the head is left out, unless
    it is the first. A binary file has none: its error comes when it is read."""
    texts: list[str] = []
    positions = [0]
    if binary_files.is_binary(head):
        return SampledLines(texts, positions)
    lenient = dataclasses.replace(line_format, errors="replace")  # it may end inside a character
    for block in lenient.blocks(whole_file(path), BlocksReader(iter([head]))):
        *complete, rest = block.data.split(b"\n", SAMPLE_LINES)
        is_cut = len(head) == HEAD_BYTES and bool(texts or complete)
        is_left_out = is_cut or len(complete) == SAMPLE_LINES
        kept = block._replace(data=block.data.removesuffix(rest)) if is_left_out else block
        lines = kept.lines().texts
        positions[len(texts) :] = itertools.islice(kept.positions(), len(lines) + 1)
        texts += lines
        if len(texts) >= SAMPLE_LINES:
            break
    return SampledLines(texts, positions)
