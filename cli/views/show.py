"""Formats and prints the output of commands: sizes, times, tables and views.

A *view* is the human-readable output of a command, as opposed to its --json output. With --watch,
either is repeated every second until Ctrl-C. Views show control characters as escapes.
"""

import contextlib
import json
import math
import shutil
import sys
import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import Any, NamedTuple, TypeVar

import click

from dynamo import sizes
from mapreduce.durations import duration as duration
from mapreduce.terminal import safe_name, safe_text

INDENT = 4 * " "
"""The indentation of a table row's continuation lines."""
EVERY_S = 1.0

Sample = TypeVar("Sample")
Cells = Mapping[str, Callable[[Any], object]]
"""A table's columns: each heading, with the function that computes its cell from a record."""


class Table(NamedTuple):
    """Headings and rows. A cell that is None or empty is shown as "-"."""

    columns: Sequence[str]
    rows: Sequence[Sequence[object]]


View = Iterable[str | Table]
"""A command's human-readable output: lines and tables, from top to bottom."""


def size(count_bytes: float | None) -> str:
    """Format a number of bytes, or return "-" for None.

    >>> size(812), size(16 << 20), size(None)
    ('812 B', '16.0 MiB', '-')
    """
    return "-" if count_bytes is None else sizes.shown(count_bytes)


def number_of(count: int, noun: str, plural: str = "") -> str:
    """Format a count with a singular or plural noun.

    >>> number_of(1, "file"), number_of(1200, "file"), number_of(2, "copy", "copies")
    ('1 file', '1,200 files', '2 copies')
    """
    return f"{count:,} {noun if count == 1 else plural or f'{noun}s'}"


def moment(seconds_since_1970: float | None) -> str:
    if not seconds_since_1970:
        return "-"
    return time.strftime("%Y-%m-%d %H:%M:%S", time.localtime(seconds_since_1970))


def minute(seconds_since_1970: float | None) -> str:
    """Format a timestamp as a local date and time without seconds, for narrow tables."""
    return moment(seconds_since_1970).rpartition(":")[0] or "-"


def clock(seconds_since_1970: float) -> str:
    """Format a timestamp as the local time of day, to the millisecond."""
    whole = int(seconds_since_1970)
    thousandths = int((seconds_since_1970 - whole) * 1000)
    return time.strftime("%H:%M:%S", time.localtime(whole)) + f".{thousandths:03d}"


def row(cells: Cells, record: Any) -> tuple[Any, ...]:
    return tuple(cell(record) for cell in cells.values())


def table(cells: Cells, records: Iterable[Any]) -> Table:
    """Build a table with a row for each record."""
    return Table(tuple(cells), [row(cells, record) for record in records])


def answer(as_json: bool, value: Any, view: View) -> None:
    """Print `value` as JSON if `as_json` is true, or else the human-readable `view`."""
    if as_json:
        click.echo(json.dumps(value, indent=2, default=str))
    else:
        echo(view)


def echo(view: View) -> None:
    """Print a view. On a terminal, tables are wrapped to the terminal's width."""
    width = shutil.get_terminal_size().columns if sys.stdout.isatty() else None
    for part in view:
        if isinstance(part, str):
            click.echo(safe_text(part))
            continue
        heading, *others = lines(*part, width)
        click.secho(heading, bold=True)
        for line in others:
            click.echo(line)


def watch(
    read: Callable[[], Sample],
    view: Callable[[Sample], View],
    value: Callable[[Sample], object] | None = None,
    is_last: Callable[[Sample], bool] | None = None,
) -> None:
    """Call `read` every second and display its result, until Ctrl-C or until `is_last` is true.

    The view is redrawn in place. If `value` is given, lines of JSON are printed instead. With
    `is_last`, Ctrl-C propagates, so that a script waiting for the end does not continue early.
    """
    normal_ends = () if is_last else (KeyboardInterrupt,)
    with contextlib.suppress(*normal_ends), _screen(view, value) as update:
        while True:
            sample = read()
            update(sample)
            if is_last and is_last(sample):
                return
            time.sleep(EVERY_S)


@contextlib.contextmanager
def _screen(
    view: Callable[[Sample], View], value: Callable[[Sample], object] | None
) -> Iterator[Callable[[Sample], None]]:
    if value is not None:
        yield lambda sample: click.echo(json.dumps(value(sample)))
        return
    from rich.console import Group  # slow to import
    from rich.live import Live
    from rich.text import Text

    def drawn(part: str | Table) -> Text:
        if isinstance(part, str):
            return Text(safe_text(part))
        return Text("\n".join(lines(*part, shutil.get_terminal_size().columns)), no_wrap=True)

    with Live(auto_refresh=False) as live:
        yield lambda sample: live.update(Group(*map(drawn, view(sample))), refresh=True)


def lines(
    columns: Sequence[str], rows: Iterable[Sequence[object]], width: int | None = None
) -> list[str]:
    """Format a table as lines. A cell that would exceed `width` begins a new line.

    No cell is ever broken, so that addresses, paths and names can be copied.

    >>> rows = [("wc", "/out/wc"), ("links", "/out/links/of/pages"), ("new", None)]
    >>> print(*lines(("job", "output"), rows, width=20), sep="\\n")
    job   output
    wc    /out/wc
    links
        /out/links/of/pages
    new   -
    """
    table = [columns, *([_plain(cell) for cell in row] for row in rows)]
    max_width = width or math.inf
    widths = [max(map(len, column)) + 2 for column in zip(*table)]
    if sum(widths) - 2 > max_width:
        widths = [width - 1 for width in widths]
    return [line for row in table for line in _row_lines(row, widths, max_width)]


def _row_lines(row: Sequence[str], widths: Sequence[int], max_width: float) -> Iterator[str]:
    """Yield a row's lines, wrapped between cells. `widths` include the space between columns."""
    line = ""
    for cell, width in zip(row, widths):
        if line.strip() and len(line) + len(cell) > max_width:
            yield line.rstrip()
            line = INDENT
        line += cell.ljust(width)
    yield line.rstrip()


def _plain(cell: object) -> str:
    return "-" if cell is None or cell == "" else safe_name(str(cell))
