"""Samples the first lines of a CSV or TSV file, from which every slice detects its dialect."""

import dataclasses
import itertools
import re
from collections.abc import Iterator
from typing import NamedTuple

from mapreduce.data.formats.ranges import HEAD_BYTES, BlocksReader, whole_file
from mapreduce.data.formats.text import binary_files
from mapreduce.data.formats.text.textfile import LineFormat

SAMPLE_LINES = 60
MAX_PREAMBLE_BYTES = 64 << 20
"""How far into a file a header is sampled. The lines above the header are held in memory."""
_QUOTED = re.compile(r'"[^"]*(?:"|\Z)')


class SampledLines(NamedTuple):
    """The first lines of a file, without newlines, and their byte offsets."""

    texts: list[str]
    positions: list[int]
    """The position of each line in the file, and finally the end of the last one."""

    def end_with_cr(self, *, has_quoting: bool) -> bool:
        """Return whether the file separates its lines with CR alone instead of LF."""
        text = "\n".join(self.texts)
        if "\r" not in text:
            return False
        unquoted = _QUOTED.sub("", text) if has_quoting else text
        return "\n" not in unquoted and "\r" in unquoted[:-1]


def sampled_lines(line_format: LineFormat, path: str, head: bytes) -> SampledLines:
    """Return the first lines in `head`, which is the beginning of a file.

    A line that continues past `head` is omitted, unless it is the first. Raises `BadRecord` for
    a binary file, whose lines would otherwise be mistaken for a title or a header.
    """
    texts: list[str] = []
    positions = [0]
    # Replace invalid bytes, because `head` may end in the middle of a character.
    lenient = dataclasses.replace(line_format, errors="replace")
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
    if line_format.errors == "strict" and binary_files.is_binary(texts):
        raise binary_files.refusal(repr(path), head, is_beginning=True)
    return SampledLines(texts, positions)


def lines_from_header(
    line_format: LineFormat, path: str, content: Iterator[bytes], header_line: int
) -> list[str]:
    """Return a sample of a file's lines that begins with the line numbered `header_line`."""
    lenient = dataclasses.replace(line_format, errors="replace")
    blocks = lenient.blocks(whole_file(path), BlocksReader(content))
    near_blocks = itertools.takewhile(lambda block: block.position < MAX_PREAMBLE_BYTES, blocks)
    lines = (line for block in near_blocks for line in block.lines().texts)
    sample = []
    size = 0
    for line in itertools.islice(lines, header_line - 1, header_line - 1 + SAMPLE_LINES):
        sample.append(line.removesuffix("\r"))
        if (size := size + len(line)) > HEAD_BYTES:
            break
    return sample
