"""An expression that `parsing` has accepted. It is plain data, so reuse can fingerprint it."""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from mapreduce.data.sql.paths import Path, Paths, branches

SHOWN_CHARACTERS = 200


@dataclass(frozen=True)
class Expression:
    text: str
    paths: Paths
    values: Mapping[str, Any]
    """Those of its own parameters."""
    has_decimals: bool
    """True if it has a decimal value, or a cast to a decimal. A literal such as 1.19 is neither."""
    is_cast: bool
    """True if it ends with a cast, so that its type does not depend on the row."""
    comparisons: tuple[tuple[Path | str, ...], ...]
    """The plain operands of each: the path of a field, or "text" or "number" for a constant."""
    duckdb_version: str
    """Only for fingerprints: another version may compute another result."""
    orderings: tuple[tuple[Path | str, ...], ...] = ()
    """The operands of each comparison by order, if they are fields and strings such as '10'."""
    null_rules: tuple[tuple[Path, str], ...] = ()
    """The fields that have one of the rules in `nulls`."""

    @property
    def fields(self) -> Mapping[str, Paths]:
        """The fields of a row that it names, each with the paths into its value."""
        return branches(self.paths)

    def __str__(self) -> str:
        text = " ".join(self.text.split())
        return text[:SHOWN_CHARACTERS] + "..." if len(text) > SHOWN_CHARACTERS else text
