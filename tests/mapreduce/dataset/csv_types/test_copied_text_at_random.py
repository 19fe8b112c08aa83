"""A random pipeline computes the same values for a CSV output as for `collect`.

Each function's result depends on the types of the values that it receives, so a field that wrongly
remains text, or is wrongly converted, changes the output.
"""

import json
import random
import zlib
from datetime import date, timedelta

import pytest

from mapreduce import Dataset
from tests.mapreduce.dataset.csv_files import HERE, write, write_columns

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("in_empty_folder")]

IDS = ["1", "2", "3", "4", "5", "6"]
PLAIN = {
    "price": ["9.50", "10.5", "NA", "2E3", "9.50", "100.25"],
    "day": ["2024-05-13", "", "2023-12-21", "2024-01-14", "2024-05-13", "2022-02-15"],
    "ok": ["TRUE", "false", "", "true", "TRUE", "False"],
    "code": ["x7", "x1.10", "y", "y", "x7", "z"],
}
GERMAN = PLAIN | {
    "price": ["9,50", "10,5", "", "2.000,5", "9,50", "100,25"],
    "day": ["13.05.2024", "", "21.12.2023", "14.01.2024", "13.05.2024", "15.02.2022"],
}
AMERICAN = PLAIN | {"day": ["", "5/13/2024", "12/21/2023", "1/14/2024", "5/13/2024", "2/15/2022"]}


def source(dice, prefix):
    """Return a dataset and its fields, which are "id" and those that begin with `prefix`."""
    delimiter, columns = dice.choice([(",", PLAIN), (";", GERMAN), (",", AMERICAN)])
    columns = {"id": IDS} | {prefix + name: texts for name, texts in columns.items()}
    if prefix:
        columns["id"] = ["2", "3", "3", "5", "7", "8"]
    paths = [write_columns(f"{prefix}in.csv", delimiter, **columns)]
    if dice.random() < 0.2:
        row = {"id": 9, "price": 1234.125, "day": None, "ok": True, "code": "w"}
        row = {name if name == "id" else prefix + name: value for name, value in row.items()}
        paths.append(write(f"{prefix}in.jsonl", json.dumps(row)))
    return Dataset.read(*paths), list(columns)


def checksum(value):
    return zlib.crc32(repr(value).encode())


def changed(value):
    if type(value) is date:
        return value + timedelta(1)
    return 1000.125 if type(value) is float else value


def with_changes(row):
    return {name: changed(value) for name, value in row.items()} if checksum(row) % 2 else row


def step(dice, rows, fields, new):
    """Apply a random operation. Return its name, its results and their fields."""
    name, other = dice.choice(fields), dice.choice(fields)
    rest = [field for field in fields if field != name] or fields
    renamed = [new if field == name else field for field in fields]
    right, right_fields = source(dice, new)
    how = dice.choice(["inner", "left", "right", "outer", "semi", "anti"])
    broadcast = dice.choice([None, False] if how in ("right", "outer") else [None, False, True])
    joined = fields if how in ("semi", "anti") else fields + right_fields[1:]

    def marked(row):
        return row | {new: checksum(row)}

    def marked_group(key, group):
        return [row | {new: checksum((key, row))} for row in group]

    def gaps_filled(row):
        is_alike = name.endswith(other[-3:])
        return row | {name: row[other]} if is_alike and checksum(row) % 2 else row

    more = [*fields, new]
    steps = {
        "map": lambda: (rows.map(marked), more),
        "map per task": lambda: (rows.map(marked, per_task=4), more),
        "map with changes": lambda: (rows.map(with_changes), fields),
        "map with moves": lambda: (rows.map(gaps_filled), fields),
        "flat_map": lambda: (rows.flat_map(lambda row: [marked(row)] * 2), more),
        "batches": lambda: (rows.map_batches(lambda batch: list(map(marked, batch))), more),
        "tables": lambda: (rows.map_batches(lambda table: table, format="arrow"), fields),
        "filter": lambda: (rows.filter(lambda row: checksum(row) % 5), fields),
        "SQL filter": lambda: (rows.filter(f"{name} is not null"), fields),
        "with_columns": lambda: (rows.with_columns({new: name}), more),
        "as string": lambda: (rows.with_columns({name: f"'=' || {other}::varchar"}), fields),
        "select": lambda: (rows.select(rest), rest),
        "rename": lambda: (rows.rename({name: new}), renamed),
        "sort": lambda: (rows.sort(name), fields),
        "sort by a function": lambda: (rows.sort(checksum), fields),
        "top": lambda: (rows.top(4, checksum), fields),
        "limit": lambda: (rows.limit(5), fields),
        "repartition": lambda: (rows.repartition(2), fields),
        "sample": lambda: (rows.sample(0.9, seed=1), fields),
        "split": lambda: (rows.split([0.8, 0.2])[0], fields),
        "distinct": lambda: (rows.distinct(name), fields),
        "union": lambda: (rows.union(rows.map(with_changes)), fields),
        "count_by": lambda: (rows.count_by(name).select("key", "value"), ["key", "value"]),
        "aggregate": lambda: (rows.aggregate(name, **{new: (other, "count")}), [name, new]),
        "group_by": lambda: (rows.group_by(name).flat_map(lambda pair: marked_group(*pair)), more),
        "map_groups": lambda: (rows.map_groups(marked_group, by=name), more),
        "index": lambda: (rows.zip_with_index().map(lambda pair: {new: checksum(pair)}), [new]),
    }
    joins = {
        f"{how} join": lambda: (rows.join(right, how, on="id", broadcast=broadcast), joined),
        "self-join": lambda: (rows.join(rows.select("id"), "semi", on="id"), fields),
    }
    is_join = "id" in fields and dice.random() < 0.25
    label, apply = dice.choice(list((joins if is_join else steps).items()))
    return f"{label} ({name}, {other})", *apply()


def comparable(rows):
    def value_of(value):
        if value in ("", "NA"):  # a field without any value is read back as strings
            return None
        return float(value) if type(value) is int else value

    return sorted(repr({name: value_of(row[name]) for name in row}) for row in rows)


# The seeds that run in CI give a regional date to a function, groups to a function, and two joins.
SEEDS = [n if n in (5, 16, 45) else pytest.param(n, marks=pytest.mark.long) for n in range(70)]


@pytest.mark.parametrize("seed", SEEDS)
def test_csv_output_has_the_collected_values(both_paths, seed):
    dice = random.Random(seed)
    rows, fields = source(dice, "")
    labels = []
    for number in range(dice.randint(2, 4)):
        label, rows, fields = step(dice, rows, fields, f"f{number}")
        labels.append(label)
    output_format = dice.choice(["csv", "csv:delimiter=semicolon"])
    print(labels, output_format)
    rows.write("out", format=output_format, **HERE)
    assert comparable(Dataset.read("out").collect(**HERE)) == comparable(rows.collect(**HERE))
