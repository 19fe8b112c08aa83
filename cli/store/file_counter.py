"""The progress of commands that work on many files."""

import sys
from collections.abc import Iterator
from contextlib import contextmanager

import click

from dynamo.cli.views import show


class FileCounter:
    """Counts files, and shows the count on a terminal. It serves as a callback of fsspec."""

    def __init__(self, verb: str) -> None:
        self.verb = verb
        self.done = 0
        self.total = 0

    def set_size(self, total: int) -> None:
        self.total = total

    def relative_update(self, count: int = 1) -> None:
        thousands = self.done // 1000
        self.done = self.done + count
        if self.done // 1000 > thousands and sys.stderr.isatty():
            of_total = f" of {self.total:,}" if self.total else ""
            click.echo(f"\r{self.verb} {self.done:,}{of_total} files", err=True, nl=False)

    def __str__(self) -> str:
        return f"{self.verb} {show.number_of(self.done, 'file')}"


@contextmanager
def counting(verb: str) -> Iterator[FileCounter]:
    try:
        yield FileCounter(verb)
    finally:
        if sys.stderr.isatty():
            click.echo("\r\x1b[K", err=True, nl=False)
