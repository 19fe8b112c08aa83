"""Random SQL expressions give the same results on Arrow tables, on rows and in DuckDB."""

import contextlib
import random
import re
from datetime import UTC, date, datetime
from decimal import Decimal

import duckdb
import pyarrow
import pyarrow.parquet
import pytest

from mapreduce import Dataset
from mapreduce.data import sql
from mapreduce.data.formats.arrow.column_types import parse_types, type_name
from mapreduce.dataset.plan import table_path
from mapreduce.errors import JobError

COLUMNS = {
    "small": ("int16", [0, 3, -2]),
    "large": ("int64", [1, -7, 2001]),
    "single": ("float", [0.1, 2.5]),
    "ratio": ("double", [0.1, -0.0, 19.99, float("nan"), float("inf")]),
    "price": ("decimal(9,2)", [Decimal("19.99"), Decimal("0.10"), Decimal(-3)]),
    "Town": ("string", ["", "Oslo", "o'Ä", "12"]),
    "paid": ("bool", [True, False]),
    "day": ("date32", [date(2024, 2, 29), date(1969, 12, 31)]),
    "seen": ("timestamp[ms,tz=Asia/Tokyo]", [datetime(2024, 2, 29, 23, tzinfo=UTC)]),
    "tags": ("list<string>", [[], ["Oslo", None], ["a", "b", "c"]]),
    "who": ("struct<name:string,ids:list<int32>>", [{}, {"name": "Ann", "ids": [4, None]}]),
    "stock": ("map<string,int64>", [[], [("a", 5)]]),
}
GRAMMAR = {
    "INT": "small; large; who.ids[1]; stock['a']; INT + INT; INT % 3; len(LIST); year(DAY); "
    "try_cast(TEXT as int); coalesce(INT, 7)",
    "FLOAT": "single; ratio; INT / INT; MONEY / 3; FLOAT * 1.19; FLOAT - INT",
    "MONEY": "price; MONEY * (1 - price); MONEY + INT; round(MONEY, 1); if(BOOL, MONEY, 0.5)",
    "TEXT": "town; who.name; upper(TEXT); concat(MONEY, FLOAT); LIST[-1]; typeof(INT)",
    "DAY": "day; seen::date; date_trunc('month', DAY)::date; DAY + small",
    "LIST": "tags; [TEXT, TEXT]; [tag || town for tag in LIST if tag > 'a']",
    "BOOL": "paid; MONEY <= 19.99; FLOAT = 0.1; FLOAT > INT; list_has(LIST, TEXT); "
    "DAY > '2000-01-01'; BOOL or not BOOL; TEXT is null",
    "NESTED": "who; stock; {'a': MONEY, 'b': [DAY]}",
}
"""The SQL templates for each result type. Upper-case words stand for subexpressions."""
KIND = re.compile("|".join(GRAMMAR))
SEEDS = [*range(6), *(pytest.param(seed, marks=pytest.mark.long) for seed in range(6, 60))]
pytestmark = pytest.mark.slow


def expression(generator, kind, depth=3):
    form = generator.choice([x for x in GRAMMAR[kind].split("; ") if depth or not KIND.search(x)])
    return KIND.sub(lambda inner: f"({expression(generator, inner[0], depth - 1)})", form)


def contents(table):
    return table.column_names, list(map(type_name, table.schema.types)), repr(table.to_pylist())


@pytest.mark.parametrize("seed", SEEDS)
def test_sql_on_tables_and_rows_matches_duckdb_values_and_types(seed, tmp_path, monkeypatch):
    generator = random.Random(seed)
    whole = pyarrow.table(
        {
            name: pyarrow.array(generator.choices([*values, None], k=40), *parse_types(kind))
            for name, (kind, values) in COLUMNS.items()
        }
    )
    # The first file has a single row, so some of its columns contain only nulls.
    for number, part in enumerate([whole[:1], whole[1:]]):
        pyarrow.parquet.write_table(part, tmp_path / f"{number}.parquet")
    condition = expression(generator, "BOOL") if seed else "false"
    columns = {f"a_{kind}": expression(generator, kind) for kind in GRAMMAR}
    with duckdb.connect(config={"threads": 1}) as database:
        database.execute("set TimeZone = 'UTC'")
        database.execute(f"create table whole as from '{tmp_path}/*.parquet'")
        listed = ", ".join(f"{text} as {name}" for name, text in columns.items())
        expected = pyarrow.table(database.sql(f"select {listed} from whole where {condition}"))
    ours = Dataset.read(tmp_path / "*.parquet").filter(condition).with_columns(columns)

    def written(name):
        ours.select(*columns).write(tmp_path / name, format="parquet", runner="inline")
        return contents(pyarrow.parquet.read_table(tmp_path / name))

    with monkeypatch.context() as patch:
        patch.delattr(sql.by_rows, "evaluate")
        assert written("tables") == contents(expected), (condition, columns)
    monkeypatch.setattr(table_path, "gains_from_tables", lambda operations: False)
    monkeypatch.delattr(sql.evaluation, "of_table")
    assert written("rows") == contents(expected), (condition, columns)


def any_value(generator, depth=2):
    flat = [None, True, 3, -1, 1 << 63, 0.5, "3", Decimal("1.5"), Decimal("1.50"), date.min]
    flat += [Decimal(f"{10**20}.5"), datetime(2024, 1, 1), datetime(2024, 1, 1, tzinfo=UTC)]
    form = generator.randrange(4) if depth else None
    if form == 0:
        return [any_value(generator, depth - 1)] * generator.randrange(3)
    if form == 1:
        names = generator.sample("ab", generator.randrange(3))
        return {name: any_value(generator, depth - 1) for name in names}
    return generator.choice(flat)


@pytest.mark.parametrize("seed", SEEDS[3:20])
def test_sql_result_for_untyped_row_does_not_depend_on_other_rows(seed):
    generator = random.Random(seed)
    rows = [{generator.choice("xxXy"): any_value(generator)} for _ in range(50)]
    shown = sql.parsing.parse("{'type': typeof(x), 'text': x::text, 'value': x}", {})
    alone = [sql.by_rows.evaluate([shown], [row], [])[0][0] for row in rows]
    assert repr(sql.by_rows.evaluate([shown], rows, [])[0]) == repr(alone)


NULLABLE_FORMS = (
    "X + X; X * X; X / X; -X; X > X; X = 1; X in (1, X); X between 0 and X; X is null; not X; "
    "X or X; X is distinct from X; X::text; try_cast(X as double); coalesce(X, 0); coalesce(X, X); "
    "coalesce(X, 0.5); coalesce(X, '1'); coalesce(X, true); typeof(X); if(X, X, X); concat(X, X)"
)


def nullable_expression(generator, depth):
    if not depth or generator.random() < 0.2:
        return generator.choice(["a", "b", "c", "who.a", "who.b", "who is null", "who::text"])
    form = generator.choice(NULLABLE_FORMS.split("; "))
    return re.sub("X", lambda _: f"({nullable_expression(generator, depth - 1)})", form)


@pytest.mark.parametrize("seed", SEEDS[3:])
def test_rows_with_nulls_give_same_sql_result_batched_as_alone(seed):
    generator = random.Random(seed)

    def fields():
        values = [None, None, None, 0, 3, 0.5, "1", True, Decimal("1.5")]
        return {name: generator.choice(values) for name in generator.sample("abc", 2)}

    for _ in range(12):
        parsed = sql.parsing.parse(nullable_expression(generator, generator.randint(1, 3)), {})
        rows, alone = [], []
        for _ in range(12):
            row = fields() | {"who": generator.choice([None, fields(), fields()])}
            with contextlib.suppress(JobError):
                alone += sql.by_rows.evaluate([parsed], [row], [])[0]
                rows.append(row)
        assert repr(sql.by_rows.evaluate([parsed], rows, [])[0]) == repr(alone), (parsed, rows)
