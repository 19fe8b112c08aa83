"""Helpers for the tests of CSV types."""

import csv
import datetime
import decimal
import re
from pathlib import Path

import pytest

from mapreduce.errors import JobError

HERE = {"runner": "inline"}


def write(name, text):
    Path(name).parent.mkdir(parents=True, exist_ok=True)
    Path(name).write_text(text)
    return name


def write_columns(name, delimiter=",", /, **columns):
    """Write a CSV file from a list of strings for each column."""
    with Path(name).open("w", newline="") as file:
        rows = [columns, *zip(*columns.values(), strict=True)]
        csv.writer(file, delimiter=delimiter, lineterminator="\n").writerows(rows)
    return name


def advice(action, match=None):
    """Run an action that must fail, and return each argument for `read` that its error advises."""
    with pytest.raises(JobError, match=match) as failure:
        action()
    names = {"datetime": datetime, "decimal": decimal}
    arguments = re.findall(r"\b(types|nulls)=(\{.*?\})", str(failure.value))
    return [{name: eval(value, names)} for name, value in arguments]


def text_of(folder):
    """Return the lines of an output without the headers of its files."""
    parts = sorted(Path(folder).rglob("part-*"))
    return [line for part in parts for line in part.read_text().splitlines()[1:]]
