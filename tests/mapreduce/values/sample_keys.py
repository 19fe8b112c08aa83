"""Sample keys of every type that has a portable hash."""

from dataclasses import dataclass, field
from datetime import date, datetime, time, timedelta, timezone
from decimal import Decimal
from enum import Enum
from fractions import Fraction
from pathlib import PurePosixPath
from typing import NamedTuple
from uuid import UUID


class Colour(Enum):
    RED = "r"
    BLUE = "b"


@dataclass(frozen=True)
class Place:
    name: str
    floor: int = 0
    note: str = field(default="", compare=False)


class Version(NamedTuple):
    major: int
    minor: int


class Name:
    """A key class with handwritten equality, hashing and ordering."""

    def __init__(self, text: str) -> None:
        self.text = text
        self.parts = text.split()

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Name) and self.text == other.text

    def __hash__(self) -> int:
        return hash(self.text)

    def __lt__(self, other: "Name") -> bool:
        return self.text < other.text


class Caseless:
    def __init__(self, text):
        self.text = text

    def __eq__(self, other):
        return isinstance(other, Caseless) and self.text.lower() == other.text.lower()

    def __hash__(self):
        return hash(self.text.lower())


IN_ROME = timezone(timedelta(hours=1))
EVERY_KIND = [
    "wal", b"wal", 1, 1.5, None, ("a", 1), frozenset(["x", "y", "z"]), Decimal("0.1"),
    Fraction(1, 3), 2j, date(2020, 2, 29), datetime(2020, 2, 29, 12), time(12), timedelta(days=2),
    datetime(2020, 2, 29, 12, tzinfo=IN_ROME), UUID(int=7), Colour.RED, Place("hall", 2),
    Version(3, 11), Name("ann lee"), Colour, (Colour.BLUE, Place("attic")), PurePosixPath("/a/b"),
]  # fmt: skip
