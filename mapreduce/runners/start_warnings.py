"""Warnings about a program's environment, which are printed before a job starts."""

import functools
import sys

from mapreduce.terminal import safe_name


@functools.cache
def warn_once(text: str) -> None:
    """Print a warning, unless this process has printed it before."""
    print(f"warning: {safe_name(text)}", file=sys.stderr)
