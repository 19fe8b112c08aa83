"""Parts of an output, and the names of files in an output folder.

    part-00003.csv          output of task 3
    part-00003.0002.csv     its third file, if it writes several
    y=2024/part-00003.csv   the same for one folder of an output with `partition_by`
    part-00003.TAG.csv      the same from an update of a table; TAG is u and 16 hexadecimal digits
    part-00003.pID.000002   its third portion, between steps; ID is a digest of the task's split
    errors-m-00003.jsonl    output of map task 3 to the named output "errors"; r for a reduce task
    errors-2-m-00003.jsonl  the same in the job's second step
    merged.csv              replaces all parts of the main output: their concatenation
    _SUCCESS                the summary as JSON; it marks the output as complete
    _PUBLISHING             exists while a commit changes the folder; empty except in `appends`
    _FILES                  lists the files if the user has named them (`file_list`)
    _UPDATE                 names the commit that is in progress (`commit_locking`)
    _LOCK                   locked by the process that commits to a local folder (`folder_lock`)

Names end with the extension of the format. Readers of the folder skip a named output whose name
begins with _.
"""

import hashlib
import re
from collections.abc import Callable, Iterable
from typing import Literal

import msgspec

from mapreduce.data.locations import SUCCESS
from mapreduce.errors import JobError

_CODEC = r"(\.(gz|bz2|xz|zst|lz4))?"
_ENDING = r"(\.u[0-9a-f]{16})?(\.\d{4,})?(?P<format>\.(csv|tsv|jsonl|parquet))?" + _CODEC
"""The endings that our formats write, so that a user's merged.png is not taken for a part."""
_MAIN = re.compile(r"([^/=]+=[^/]*/)*part-\d{5,}" + _ENDING)
_PORTION = re.compile(r"part-\d{5,}\.(p[0-9a-f]{16}\.\d{6})")
_NAMED = re.compile(r"(_?[A-Za-z0-9][A-Za-z0-9_]*)(-\d+)?-[mr]-\d{5,}" + _ENDING)
_MERGED = re.compile("merged" + _ENDING)
_MERGED_BY_JOB = re.compile(r"merged(\.(csv|tsv|jsonl))?" + _CODEC)
"""The merged file names that a job can write, unlike merged.parquet or merged.2024.csv."""
_TAG = re.compile(r"-\d{5,}\.(u[0-9a-f]{16})(\.[^/]*)?$")
_OUTPUT_NAME = re.compile(r"_?[A-Za-z0-9][A-Za-z0-9_]{0,99}")

USER_NAMED = "./"
"""A prefix that marks a `Part.name` as chosen by the user. It is not in the published name."""

Choice = Callable[[str], bool]
"""A predicate that selects parts by name."""


class Part(msgspec.Struct, frozen=True, array_like=True):
    """One attempt's output, stored but not yet visible under its final name."""

    name: str
    """The final name inside the output folder, such as part-00003."""
    token: bytes
    """Identifies the stored data. Only the `Output` that wrote the part can interpret it."""
    size_bytes: int
    records: int
    digests: bytes | None = None
    """Digests that let readers verify a part made of pickles; see `mapreduce.data.digests`."""
    schema: str = ""
    """The names and types of the part's columns, if its format stores them."""
    partition_kinds: tuple[tuple[str, ...], ...] = ()
    """For each column of `partition_by`, the kinds of its values: see `partition_types`."""
    string_columns: tuple[int, ...] = ()
    """The CSV or TSV columns whose strings look like numbers: see `formats.string_columns`."""


def part_name(index: int, extension: str = "") -> str:
    """Return the name of a task's part of the main output.

    >>> part_name(3, ".csv")
    'part-00003.csv'
    """
    return f"part-{index:05d}{extension}"


def portion_name(index: int, split: str, number: int) -> str:
    """Return the file name of one of a task's portions. `split` is its `Context.split`."""
    digest = hashlib.sha256(split.encode(errors="surrogatepass")).hexdigest()
    return part_name(index, f".p{digest[:16]}.{number:06d}")


def portion_id(path: str) -> str:
    """Return a portion's id, which is independent of its task's number; "" for other files.

    >>> portion_id(portion_name(3, "a.txt", 2)) == portion_id(portion_name(4, "a.txt", 2)) != ""
    True
    """
    match = _PORTION.fullmatch(path.rpartition("/")[2])
    return match[1] if match else ""


def named_part_name(
    output: str, kind: Literal["map", "reduce"], index: int, extension: str = "", step: int = 0
) -> str:
    """Return the name of a task's part of a named output. Steps are numbered from 0.

    >>> named_part_name("errors", "map", 3, ".jsonl"), named_part_name("errors", "map", 3, step=1)
    ('errors-m-00003.jsonl', 'errors-2-m-00003')
    """
    of_step = f"-{step + 1}" if step else ""
    return f"{output}{of_step}-{kind[0]}-{index:05d}{extension}"


def merged_name(extension: str = "") -> str:
    """Return the name of the file that concatenates all parts of the main output."""
    return f"merged{extension}"


def tag_for(run: str) -> str:
    """Return the short hash of a run's id that is used in its file and folder names."""
    return f"u{hashlib.sha256(run.encode()).hexdigest()[:16]}"


def tagged(name: str, tag: str) -> str:
    """Insert a run's tag before the extension of a part's name.

    >>> tagged("price=0.5/part-00003.csv.gz", tag_for("daily-1"))
    'price=0.5/part-00003.u76c68db2a547cca3.csv.gz'
    """
    folder, slash, file = name.rpartition("/")
    stem, dot, extension = file.partition(".")
    return f"{folder}{slash}{stem}.{tag}{dot}{extension}"


def tag_in(name: str) -> str:
    """Return the run's tag from a part's name, or "" if it has none."""
    match = _TAG.search(name)
    return match[1] if match else ""


def check_output_name(name: str) -> None:
    """Raise `JobError` if the name of a named output is not valid."""
    if not _OUTPUT_NAME.fullmatch(name):
        raise JobError(
            f"{name!r} can't name an output: a name has 1 to 100 letters, digits or '_', and "
            "begins with at most one '_'"
        )


def is_main(name: str) -> bool:
    """Return whether a file is a part of the main output.

    >>> is_main("part-00003.csv"), is_main("errors-m-00003.csv"), is_main("merged.csv")
    (True, False, False)
    """
    return name.startswith(USER_NAMED) or bool(_MAIN.fullmatch(name) or _PORTION.fullmatch(name))


def final_name(name: str) -> str:
    """Return a part's published name, without the `USER_NAMED` prefix."""
    return name.removeprefix(USER_NAMED)


def holds_output(name: str) -> bool:
    """Return whether a file is a part of the main output or a merged file."""
    return is_main(name) or _MERGED.fullmatch(name) is not None


def format_extension(name: str) -> str:
    """Return the format's extension of a part or merged file, ignoring compression.

    >>> format_extension("day=1/part-00003.0002.csv.gz"), format_extension("part-00003")
    ('.csv', '')
    """
    match = _MAIN.fullmatch(name) or _MERGED.fullmatch(name)
    return (match and match["format"]) or ""


def named_output_of(name: str) -> str:
    """Return the named output to which a file belongs, or "" for other files.

    >>> named_output_of("errors-m-00003.csv"), named_output_of("part-00003.csv")
    ('errors', '')
    """
    match = _NAMED.fullmatch(name)
    return match[1] if match else ""


def is_part(name: str) -> bool:
    """Return whether a file is named like a job's main, merged or named output."""
    return is_main(name) or bool(_MERGED_BY_JOB.fullmatch(name) or named_output_of(name))


def made_by_commit(names: Iterable[str], is_chosen: Choice = is_part) -> list[str]:
    """Filter `names` to the files that a commit creates: `_SUCCESS` first, then the parts.

    Only parts that satisfy `is_chosen` are included.
    """
    ours = (name for name in names if name == SUCCESS or (is_part(name) and is_chosen(name)))
    return sorted(ours, key=lambda name: name != SUCCESS)


class PickledOutput(msgspec.Struct, frozen=True):
    """An earlier job's folder, with the name and the digests of each of its pickled files."""

    folder: str
    digests: tuple[tuple[str, bytes], ...]
