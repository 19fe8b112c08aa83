"""What commands show: sizes and times as text, tables, and whole views.

A view is what people get, and the same values as JSON are what programs get. With `--watch` both
are repeated every second until Ctrl-C. Views show control characters as escapes.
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
"""Before the cells that continue a row on a new line."""
EVERY_S = 1.0

Found = TypeVar("Found")
Cells = Mapping[str, Callable[[Any], object]]
"""Heading of a column -> the function that reads its cell from a record."""


class Table(NamedTuple):
    """Headings and rows. A cell that is None or empty is shown as "-"."""

    columns: Sequence[str]
    rows: Sequence[Sequence[object]]


View = Iterable[str | Table]
"""What a command shows to people: lines and tables, from top to bottom."""


def size(count_bytes: float | None) -> str:
    """
    >>> size(812), size(16 << 20), size(None)
    ('812 B', '16.0 MiB', '-')
    """
    return "-" if count_bytes is None else sizes.shown(count_bytes)


def number_of(count: int, noun: str, plural: str = "") -> str:
    """
    >>> number_of(1, "file"), number_of(1200, "file"), number_of(2, "copy", "copies")
    ('1 file', '1,200 files', '2 copies')
    """
    return f"{count:,} {noun if count == 1 else plural or f'{noun}s'}"


def moment(seconds_since_1970: float | None) -> str:
    if not seconds_since_1970:
        return "-"
    return time.strftime("%Y-%m-%d %H:%M:%S", time.localtime(seconds_since_1970))


def minute(seconds_since_1970: float | None) -> str:
    """`moment` without the seconds, for narrow tables."""
    return moment(seconds_since_1970).rpartition(":")[0] or "-"


def clock(seconds_since_1970: float) -> str:
    """The time of day, to the millisecond."""
    whole = int(seconds_since_1970)
    thousandths = int((seconds_since_1970 - whole) * 1000)
    return time.strftime("%H:%M:%S", time.localtime(whole)) + f".{thousandths:03d}"


def row(cells: Cells, record: Any) -> tuple[Any, ...]:
    return tuple(cell(record) for cell in cells.values())


def table(cells: Cells, records: Iterable[Any]) -> Table:
    """A row for each record."""
    return Table(tuple(cells), [row(cells, record) for record in records])


def answer(as_json: bool, value: Any, view: View) -> None:
    """Print `value` as JSON for programs, or `view` for people."""
    if as_json:
        click.echo(json.dumps(value, indent=2, default=str))
    else:
        echo(view)


def echo(view: View) -> None:
    """Print a view; on a terminal, tables in lines of its width."""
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
    read: Callable[[], Found],
    view: Callable[[Found], View],
    value: Callable[[Found], object] | None = None,
    is_last: Callable[[Found], bool] | None = None,
) -> None:
    """Read again every second, until Ctrl-C or `is_last`. Draws each view in the place of the one
    before, or with `value` prints lines of JSON. Ctrl-C is a success only without `is_last`: a
    script that waits for the end must not go on."""
    normal_ends = () if is_last else (KeyboardInterrupt,)
    with contextlib.suppress(*normal_ends), _screen(view, value) as update:
        while True:
            found = read()
            update(found)
            if is_last and is_last(found):
                return
            time.sleep(EVERY_S)


@contextlib.contextmanager
def _screen(
    view: Callable[[Found], View], value: Callable[[Found], object] | None
) -> Iterator[Callable[[Found], None]]:
    if value is not None:
        yield lambda found: click.echo(json.dumps(value(found)))
        return
    from rich.console import Group  # slow to import: not before it is needed
    from rich.live import Live
    from rich.text import Text

    def drawn(part: str | Table) -> Text:
        if isinstance(part, str):
            return Text(safe_text(part))
        return Text("\n".join(lines(*part, shutil.get_terminal_size().columns)), no_wrap=True)

    with Live(auto_refresh=False) as live:
        yield lambda found: live.update(Group(*map(drawn, view(found))), refresh=True)


def lines(
    columns: Sequence[str], rows: Iterable[Sequence[object]], width: int | None = None
) -> list[str]:
    """The lines of a table. A cell that would exceed `width` begins a new line.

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
    most = width or math.inf
    widths = [max(map(len, column)) + 2 for column in zip(*table)]
    if sum(widths) - 2 > most:
        widths = [width - 1 for width in widths]
    return [line for row in table for line in _row_lines(row, widths, most)]


def _row_lines(row: Sequence[str], widths: Sequence[int], most: float) -> Iterator[str]:
    """`widths` are those of the columns, with the space after them."""
    line = ""
    for cell, width in zip(row, widths):
        if line.strip() and len(line) + len(cell) > most:
            yield line.rstrip()
            line = INDENT
        line += cell.ljust(width)
    yield line.rstrip()


def _plain(cell: object) -> str:
    return "-" if cell is None or cell == "" else safe_name(str(cell))
