"""Placeholder types, for columns whose time zone or decimal places may vary with the values.

A field that is declared as `Decimal` may contain both 2.5 and 2.50, so no Arrow type is imposed on
its values. But a missing value needs a type. A placeholder such as "usually decimal128(38,2)" names
that type, which is taken from some of the column's values. Until a value has been seen, the column
has a *vague* placeholder, `ANY_DATETIME` or `ANY_DECIMAL`.
"""

from collections.abc import Iterable
from datetime import datetime
from decimal import Decimal

ANY_DATETIME, ANY_DECIMAL = "any datetime", "any decimal"
GUESSES = {ANY_DATETIME: "timestamp[us]", ANY_DECIMAL: "decimal128(38,0)"}
"""For each vague placeholder, the type that SQL gives to missing values."""
EXAMPLES = 64
"""How many values are examined where examining all values would be slow."""
_USUALLY = "usually "
_VAGUE_BY_PREFIX = {"timestamp": ANY_DATETIME, "decimal": ANY_DECIMAL}


def is_placeholder(kind: str) -> bool:
    return kind in GUESSES or kind.startswith(_USUALLY)


def usually(kind: str) -> str:
    """Return the placeholder for a column whose missing values have the Arrow type `kind`."""
    return _USUALLY + kind


def usual_type(kind: str) -> str:
    """Return the Arrow type that a placeholder names. Any other type is returned unchanged."""
    return kind.removeprefix(_USUALLY)


def vague_for(kind: str) -> str:
    """Return the vague placeholder for a timestamp or decimal type, and "" for other types."""
    name = GUESSES.get(kind, usual_type(kind))
    return next((vague for start, vague in _VAGUE_BY_PREFIX.items() if name.startswith(start)), "")


def of_values(values: Iterable[object]) -> set[str]:
    """Return the `merged` placeholders of the datetimes and decimals among `values`.

    >>> of_values([Decimal("2.5"), None, Decimal("2.50")])
    {'usually decimal128(38,2)'}
    >>> of_values([datetime.fromisoformat("2024-03-02T10:00+09:00")])
    {'usually timestamp[us,tz=+09:00]'}
    """
    return merged({usually(kind) for kind in set(map(_type_of, values)) if kind})


def merged(kinds: set[str]) -> set[str]:
    """Merge each placeholder with the similar types among `kinds`.

    The most decimal places win. Times with and without a zone are not merged.
    """
    if len(kinds) < 2:
        return kinds
    for vague in GUESSES:
        similar = {kind for kind in kinds if vague_for(kind) == vague}
        known = sorted(map(usual_type, similar - {vague}))
        if any(map(is_placeholder, similar)) and len({"tz=" in kind for kind in known}) == 1:
            kinds = kinds - similar | {usually(max(known, key=places))}
    return kinds


def places(kind: str) -> int:
    """Return the decimal places of an Arrow type, or 0 for a timestamp."""
    return int(kind.rstrip(")").rpartition(",")[2]) if kind.startswith("decimal") else 0


def _type_of(value: object) -> str:
    if isinstance(value, Decimal) and value.is_finite():
        return f"decimal128(38,{min(38, max(0, -int(value.as_tuple().exponent)))})"
    if isinstance(value, datetime):
        return f"timestamp[us,tz={_zone_of(value)}]" if value.tzinfo else "timestamp[us]"
    return ""


def _zone_of(moment: datetime) -> str:
    """Return Arrow's name for the zone of an aware datetime."""
    if name := getattr(moment.tzinfo, "key", None) or getattr(moment.tzinfo, "zone", None):
        return str(name)
    offset = moment.strftime("%z")
    return f"{offset[:3]}:{offset[3:5]}" if moment.utcoffset() else "UTC"
