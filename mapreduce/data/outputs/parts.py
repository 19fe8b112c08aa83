"""Parts of an output, and the names of files in an output folder.

    part-00003.csv          output of task 3
    part-00003.0002.csv     its third file, if it writes several
    y=2024/part-00003.csv   the same for one folder of an output with `partition_by`
    errors-m-00003.jsonl    output of map task 3 to the named output "errors"; r for a reduce task
    errors-2-m-00003.jsonl  the same in the job's second step
    merged.csv              replaces all parts of the main output: their concatenation
    _SUCCESS                the summary as JSON; it marks the output as complete
    _PUBLISHING             empty; it exists while a commit changes the folder

Names end with the extension of the format. Readers of the folder skip a named output whose name
begins with _.
"""

import re
from collections.abc import Iterable
from typing import Literal

import msgspec

from mapreduce.data.locations import SUCCESS
from mapreduce.errors import JobError

_MAIN = re.compile(r"([^/=]+=[^/]*/)*part-\d{5,}(\.\S+)?")
_NAMED = re.compile(r"(_?[A-Za-z0-9][A-Za-z0-9_]*)(-\d+)?-[mr]-\d{5,}(\.\S+)?")
_MERGED = re.compile(r"merged(\.\S+)?")
_OUTPUT_NAME = re.compile(r"_?[A-Za-z0-9][A-Za-z0-9_]{0,99}")


class Part(msgspec.Struct, frozen=True, array_like=True):
    """One attempt's output, stored but not yet visible under its final name."""

    name: str
    """The final name inside the output folder, such as part-00003."""
    token: bytes
    """Identifies the stored data. Only the `Output` that wrote the part can interpret it."""
    size_bytes: int
    records: int
    digests: bytes | None = None
    """Only for pickles: see `mapreduce.data.digests`."""
    schema: str = ""
    """The names and types of its columns, if its format stores them."""


def part_name(index: int, extension: str = "") -> str:
    """The name of a task's part of the main output.

    >>> part_name(3, ".csv")
    'part-00003.csv'
    """
    return f"part-{index:05d}{extension}"


def named_part_name(
    output: str, kind: Literal["map", "reduce"], index: int, extension: str = "", step: int = 0
) -> str:
    """The name of a task's part of a named output. Steps are numbered from 0.

    >>> named_part_name("errors", "map", 3, ".jsonl"), named_part_name("errors", "map", 3, step=1)
    ('errors-m-00003.jsonl', 'errors-2-m-00003')
    """
    of_step = f"-{step + 1}" if step else ""
    return f"{output}{of_step}-{kind[0]}-{index:05d}{extension}"


def merged_name(extension: str = "") -> str:
    """The name of the file that contains all parts of the main output."""
    return f"merged{extension}"


def check_output_name(name: str) -> None:
    """Raise `JobError` if the name of a named output is not valid."""
    if not _OUTPUT_NAME.fullmatch(name):
        raise JobError(
            f"{name!r} can't name an output: a name has 1 to 100 letters, digits or '_', and "
            "begins with at most one '_'"
        )


def is_main(name: str) -> bool:
    """True for a part of the main output, False for other files.

    >>> is_main("part-00003.csv"), is_main("errors-m-00003.csv"), is_main("merged.csv")
    (True, False, False)
    """
    return _MAIN.fullmatch(name) is not None


def holds_output(name: str) -> bool:
    """True for the files that contain the main output: its parts, or the merged file."""
    return is_main(name) or _MERGED.fullmatch(name) is not None


def named_output_of(name: str) -> str:
    """The named output to which a file belongs; "" for other files.

    >>> named_output_of("errors-m-00003.csv"), named_output_of("part-00003.csv")
    ('errors', '')
    """
    match = _NAMED.fullmatch(name)
    return match[1] if match else ""


def is_part(name: str) -> bool:
    """True for the files that contain the main output or a named one."""
    return holds_output(name) or bool(named_output_of(name))


def made_by_commit(names: Iterable[str]) -> list[str]:
    """The files that a commit creates; others in the folder are not ours. The first is `_SUCCESS`,
    which marks the output as complete."""
    ours = (one for one in names if one == SUCCESS or is_part(one))
    return sorted(ours, key=lambda name: name != SUCCESS)
