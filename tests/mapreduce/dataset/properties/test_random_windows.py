"""Random windows and aggregates give the result that DuckDB gives on the whole table."""

import random
import re

import duckdb
import pyarrow
import pyarrow.parquet
import pytest

from mapreduce import Dataset
from mapreduce.dataset.shuffles import sql_groups

COLUMNS = {
    "who": ["a", "b", "c", "d", "", None],
    "shop": [1, 2, 3, None],
    "zero": [0.0, -0.0, 1.5, None],
    "at_s": [1, 2, 3, 5, 8, None],
    "price": [1, 2, 2, 7, -4, None],
    "name": [*"pqrstuvw", None],
}
GRAMMAR = {
    "KEY": "who; who; shop; zero; who, shop; shop % 2; upper(who), zero; [who]",
    "PART": "partition by KEY; partition by KEY; partition by KEY; partition by who; ",
    "ORDER": "at_s; at_s desc; price desc nulls first, shop; at_s % 2",
    "ROWS": "rows 2 preceding; rows between 1 preceding and 1 following exclude current row; "
    "rows between current row and unbounded following",
    "PEERS": "; groups 1 preceding; range between current row and unbounded following; "
    "range unbounded preceding exclude ties",
    "ANYHOW": "sum(price); count(*); min(name); count(distinct price); median(price); "
    "count(*) filter (price > 1)",
    "FIRST": "any_value(name<>); first(name<>); last(name<>); arg_max(name, price<>); "
    "list(price<>); string_agg(name, '-'<>); min_by(name, at_s<>); arg_max(id, price, 2<>)",
    "WINDOW": "row_number() over (PART order by ORDER[]); lag(name) over (PART order by ORDER[]); "
    "lead(price, 2, 0) over (PART order by ORDER[]); ntile(3) over (PART order by ORDER[]); "
    "rank() over (PART order by ORDER); cume_dist() over (PART order by ORDER); "
    "ANYHOW over (PART order by ORDER[] ROWS); ANYHOW over (PART order by ORDER PEERS); "
    "arg_max(name, price<>) over (PART order by ORDER PEERS); "
    "min_by(name, price<>) over (PART order by ORDER[] ROWS); "
    "any_value(name<>) over (PART order by at_s range current row); "
    "last_value(name<>) over (PART order by at_s range current row); "
    "ANYHOW over (PART); FIRST over (PART); sum(price) over (PART order by at_s range 2 preceding)",
    "VALUE": "WINDOW; WINDOW; WINDOW; concat((WINDOW)::text, name, (WINDOW)::text)",
    "AGGREGATE": "ANYHOW; FIRST; first(name order by ORDER[]); concat(ANYHOW, FIRST::text)",
}
"""SQL templates. `[]` and `<>` mark where only DuckDB's query decides ties, by the field `id`."""
KIND = re.compile("|".join(GRAMMAR))
SEEDS = [*range(6), *(pytest.param(seed, marks=pytest.mark.long) for seed in range(6, 120))]
pytestmark = pytest.mark.slow


def drawn(generator, kind):
    form = generator.choice(GRAMMAR[kind].split("; "))
    return KIND.sub(lambda inner: drawn(generator, inner[0]), form)


def ours(text):
    return text.replace("[]", "").replace("<>", "")


def decided(text):
    # DuckDB's heap for the n largest values ignores the order of its input.
    text = text.replace("price, 2<>)", "if(price is null, null, 1000 * price - id), 2)")
    return text.replace("[]", ", id").replace("<>", " order by id")


def in_duckdb(table, query):
    return duckdb.connect().from_arrow(table).query("whole", query).to_arrow_table().to_pylist()


@pytest.fixture(params=SEEDS)
def case(request, tmp_path, monkeypatch):
    """Return a generator, a random table, and datasets that read it as tables and as rows."""
    generator = random.Random(request.param)
    monkeypatch.setattr(sql_groups, "BATCH_ROWS", generator.choice([8, 40, 1000]))
    size = 150
    columns = {name: generator.choices(values, k=size) for name, values in COLUMNS.items()}
    table = pyarrow.table({"id": range(size), **columns})
    for part in range(3):
        pyarrow.parquet.write_table(table.slice(part * 50, 50), tmp_path / f"{part}.parquet")
    datasets = Dataset.read(tmp_path), Dataset.from_items(table.to_pylist(), per_task=40)
    return generator, table, datasets


def collected(dataset, by):
    return sorted(dataset.collect(runner="inline", task_per_file=True), key=by)


def test_windows_agree_with_duckdb(case):
    generator, table, datasets = case
    columns = {name: drawn(generator, "VALUE") for name in ("x", "price")}
    condition = f"length(concat(({drawn(generator, 'WINDOW')})::text, id)) % 2 = 0"
    x, price = map(decided, columns.values())
    added = in_duckdb(
        table, f"select * replace ({price} as price), {x} as x from whole order by id"
    )
    kept = in_duckdb(table, f"from whole qualify {decided(condition)} order by id")
    columns = {name: ours(text) for name, text in columns.items()}
    for rows in datasets:
        assert collected(rows.with_columns(columns), lambda row: row["id"]) == added, columns
        assert collected(rows.filter(ours(condition)), lambda row: row["id"]) == kept, condition


def test_aggregates_agree_with_duckdb(case):
    generator, table, datasets = case
    key = generator.choice([["who"], ["zero"], ["shop", "who"], []])
    x, y = drawn(generator, "AGGREGATE"), drawn(generator, "AGGREGATE")
    listing = ", ".join([*key, f"{decided(x)} x", "min(id) id", f"{decided(y)} y", "count(*) n"])
    expected = in_duckdb(table, f"select {listing} from whole group by all order by id")
    for rows in datasets:
        groups = rows.aggregate(key or None, x=ours(x), id=("id", "min"), y=ours(y), n="count")
        assert collected(groups, lambda row: row["id"]) == expected, (key, x, y)
