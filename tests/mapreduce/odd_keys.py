"""Keys whose `<` does not agree with their equality."""

from dataclasses import dataclass
from typing import NamedTuple


@dataclass(frozen=True)
class Product:
    """A key ordered by price alone, so unequal products can tie."""

    name: int
    price: int

    def __lt__(self, other):
        return self.price < other.price


class Book(Product):
    pass


@dataclass(frozen=True, order=True)
class Offer:
    product: Product
    shop: int


class Version(NamedTuple):
    name: int
    age: int

    def __lt__(self, other):
        return self[1] < other[1]


class ByLength(str):
    def __lt__(self, other):
        return len(self) < len(other)
