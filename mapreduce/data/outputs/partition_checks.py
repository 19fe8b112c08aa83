"""Checks that a commit's partition values can be read back as they were written."""

from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence

from msgspec.structs import replace

from mapreduce.data.formats import hive
from mapreduce.data.formats.partition_types import common_kind, holds
from mapreduce.data.outputs.parts import Part, holds_output
from mapreduce.errors import JobError


def record_for(columns: Sequence[str], parts: Sequence[Part]) -> dict[str, str]:
    """Return the kind of each partition column.

    Raises `JobError` if a column's values have no common kind, or if a value has two spellings.
    """
    kinds = _kinds_in(parts)
    record = {}
    for name in columns:
        if (kind := common_kind(kinds[name])) is None:
            raise JobError(
                f"the partition column {name!r} has values of the types "
                f"{' and '.join(sorted(kinds[name]))}, and can be read back with only one: convert "
                f"the values first, as with map(lambda row: row | {{{name!r}: None if "
                f"row[{name!r}] is None else str(row[{name!r}])}})"
            )
        record[name] = kind
    strings = {name for name in kinds if "str" in kinds[name]}
    if twins := _twins(set(), _described_folders(parts), strings):
        name = hive.columns_in(f"{twins[0]}/")[-1]
        converted = _one_form(record[name], name)
        raise JobError(
            f"the job would put {twins[0]} beside {twins[1]}, so the output would have that "
            f"partition twice: give the values of {name!r} one form first, as with map(lambda row: "
            f"row | {{{name!r}: None if row[{name!r}] is None else {converted}}})"
        )
    return record


def _one_form(kind: str, name: str) -> str:
    """Return an expression that gives equal values of a partition column the same spelling."""
    if kind.startswith("datetime"):
        return f"row[{name!r}].astimezone(datetime.UTC)"
    if kind == "decimal":
        return f"decimal.Decimal(row[{name!r}]).normalize() + 0"
    return f"row[{name!r}] + 0.0"


def after_update(
    table: str, recorded: Mapping[str, str], kept: Iterable[str], parts: Sequence[Part]
) -> dict[str, str]:
    """Return the record of a table to whose `kept` files the parts are added.

    A table without a record receives none, because the types of its older values are unknown.
    Raises `JobError` if a new value has another type, or another spelling than an equal value.
    """
    kinds = _kinds_in(parts)
    # A column without values, or one from a task of an earlier release, has no kinds.
    strings = {
        name
        for name in kinds
        if "str" in kinds[name] or (not kinds[name] and recorded.get(name) == "str")
    }
    if twins := _twins(_folders_of(kept), _described_folders(parts), strings):
        name = hive.columns_in(f"{twins[0]}/")[-1]
        raise JobError(
            f"the job would put {twins[0]} beside {twins[1]} in {table}, so the table would have "
            f"that partition twice: write the value as the table does. For rows that you read "
            f"from the table, leave {name!r} out of `types`"
        )
    record = dict(recorded)
    for name, kind in recorded.items():
        if not kind:
            record[name] = record_for([name], parts)[name]
        elif others := sorted(other for other in kinds[name] if not holds(kind, other)):
            raise JobError(
                f"the partition column {name!r} of the table {table} has the type {kind}, and the "
                f"job's values have the type {others[0]}: convert them, as with "
                f"types={{{name!r}: {_python_name(kind)}}} in `read`, or name another output"
            )
    return record


def existing_spellings(
    recorded: Mapping[str, str], names: Iterable[str], parts: Sequence[Part]
) -> dict[str, str]:
    """Map new folders to the folders of the files `names` that spell the same numbers differently.

    A table's own rows need this, because rate=19 is read as 19.0 if the column also has floats.
    """
    exact = {name for name, kind in recorded.items() if kind not in ("float", "decimal")}
    old = _folders_of(filter(holds_output, names))
    known = {hive.likely_values(folder, exact): folder for folder in sorted(old)}
    new = {folder: hive.likely_values(folder, exact) for folder in _described_folders(parts) - old}
    return {folder: known[values] for folder, values in new.items() if values in known}


def respelled(part: Part, spellings: Mapping[str, str]) -> Part:
    """Move a part to the existing folder, given the result of `existing_spellings`."""
    for folder in _levels(part.name.rpartition("/")[0]):
        if folder in spellings:
            return replace(part, name=spellings[folder] + part.name.removeprefix(folder))
    return part


def _kinds_in(parts: Iterable[Part]) -> defaultdict[str, set[str]]:
    kinds: defaultdict[str, set[str]] = defaultdict(set)
    for part in parts:
        if part.partition_kinds:
            for name, of_part in zip(hive.columns_in(part.name), part.partition_kinds, strict=True):
                kinds[name].update(filter(None, of_part))
    return kinds


def _python_name(kind: str) -> str:
    modules = {
        "date": "datetime.date",
        "datetime": "datetime.datetime",
        "decimal": "decimal.Decimal",
    }
    return modules.get(kind.partition("[")[0], kind)


def _twins(old: set[str], new: set[str], strings: Collection[str]) -> tuple[str, str] | None:
    """Return a new folder and another folder with an equal value, such as month=5 and month=05."""
    if not (added := sorted(new - old)):
        return None
    known = {hive.likely_values(folder, strings): folder for folder in sorted(old)}
    for folder in added:
        if (other := known.setdefault(hive.likely_values(folder, strings), folder)) != folder:
            return folder, other
    return None


def _described_folders(parts: Iterable[Part]) -> set[str]:
    return _folders_of(part.name for part in parts if part.partition_kinds)


def _folders_of(names: Iterable[str]) -> set[str]:
    """Return the partition folders that contain the files, on all levels."""
    partitions = set(map(hive.partition_of, names))
    return {folder for partition in partitions for folder in _levels(partition)}


def _levels(partition: str) -> Iterator[str]:
    while partition:
        yield partition
        partition = partition.rpartition("/")[0]
