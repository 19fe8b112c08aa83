"""Parsing SQL expressions: which are refused, and which fields they refer to."""

import contextlib
import random
import re
import sys
from pathlib import Path

import duckdb
import numpy
import pytest

from mapreduce.data import sql
from mapreduce.data.sql import database
from mapreduce.data.sql.evaluation import evaluate
from mapreduce.data.sql.parsing import parse
from mapreduce.data.sql.paths import dotted
from mapreduce.errors import JobError

REFUSED = {
    "write one expression": [
        *("", "a >", "a, b", "a,", "a;", "1; select 2", "a from b", "a where b", "distinct a"),
        *("a) + (b", "1 union select 2", "a order by 1", "a /* open"),
    ],
    "would be an alias": ["size > 5 paid", "a as b", "Unit Price"],
    "use aggregate()": ["a - AVG(a)", "count(*)", "geometric_mean(a)", "a.sum()"],
    "add OVER": ["lag(a)", "sum(sum(a)) over ()"],
    "RANGE or GROUPS frame": ["sum(a) over (order by b rows 1 preceding exclude ties)"],
    "use flat_map()": ["unnest(a)", "regexp_split_to_table(a, ' ')"],
    "use join()": ["a in (select 1)", "exists (from 'a.csv')"],
    "name each": ["*", "greatest(*columns('a.*'))"],
    "no positions": ["#1"],
    "use sample()": ["random()", "[uuid() for one in a]"],
    "reads the clock": [
        *("now()", "today()", "Current_Date", "localtimestamp", "age(a)", "a.age()"),
        *("ago(interval 1 day)", "current_localtime()", "current_date.year()"),
    ],
    "depends on the machine": ["current_setting('memory_limit')", "version()"],
    "need names": ["a = ?", "$1"],
    'values={"town"': ["a = $town"],
    "without parentheses": ["a in ($ids)", "a not in ($ids)"],
    "inside quotes": ["a like '%$ids%'"],
    "no type in SQL": ["$odd"],
}


@pytest.mark.max_cases(quick=2)
@pytest.mark.parametrize("remedy", REFUSED)
def test_error_for_an_unsupported_sql_expression_names_the_remedy(remedy):
    for text in REFUSED[remedy]:
        with pytest.raises(JobError, match=re.escape(remedy)):
            parse(text, {"odd": object(), "ids": [1]})


@pytest.mark.parametrize(
    ("text", "fields"),
    [
        ("Kind = 'error' -- or other", ["kind"]),
        (
            '"Unit Price" * current_price + "localtime"',
            ["unit price", "current_price", "localtime"],
        ),
        ("age(a, b) > interval 1 day or error('no')", ["a", "b"]),
        ("who.name.upper() || who['Town']", ["who.name", "who.town"]),
        ("items[n + 1].sku", ["items.sku", "n"]),
        ("[x.a + y for x in xs if x.b]", ["xs", "xs.b", "xs.a", "y"]),
        ("list_sum(list_apply(xs, lambda x, i: x * i)) + i", ["xs", "xs", "i"]),
        ("body -> 'a' ->> key", ["body", "key"]),
    ],
)
def test_referenced_fields_exclude_literals_and_lambda_variables(text, fields):
    assert list(map(dotted, parse(text, {}).paths)) == fields


def test_sql_expression_copies_only_the_parameter_values_it_uses():
    values = {"Ids": [1], "towns": {"b", "a"}, "n": numpy.int64(1), "unused": object()}
    expression = parse("$n in $ids and 'a' in $TOWNS", values)
    values["Ids"].clear()
    assert expression.values == {"n": 1, "ids": [1], "towns": ["a", "b"]}
    assert evaluate(expression, {}, 1).to_pylist() == [True]


@pytest.mark.slow
def test_random_sql_gives_a_value_for_each_row_or_a_job_error():
    words = [*"a()[].,;+*'\"1\0é", "a", "a.b", "[1]", "['b']", "$v", "--", "->", "::int", "len(a)"]
    words += ["lambda x: x", "list_apply(a,", "not", "null", "from", "default", "{'a': a}"]
    generator, accepted = random.Random(1), 0
    for _ in range(400):
        text = " ".join(generator.choices(words, k=generator.randint(1, 4)))
        with contextlib.suppress(JobError):
            assert len(evaluate(parse(text, {"v": 1}), {}, 3)) == 3
            accepted += 1
    assert accepted > 30


@pytest.mark.slow
@pytest.mark.alone
def test_connection_starts_no_thread():
    def threads():
        return len(list(Path("/proc/self/task").iterdir()))

    before = threads()
    with contextlib.closing(database._Database().connection) as connection:
        assert connection.sql("select 1 + 1").fetchall() == [(2,)]
        assert threads() == before


@pytest.mark.parametrize("version", ["1.4.1", "3.0.0"])
def test_a_missing_or_other_duckdb_says_what_to_install(monkeypatch, version):
    monkeypatch.setattr(duckdb, "__version__", version)
    with pytest.raises(JobError, match=f'{version} is installed here: pip install "duckdb>=2,<3"'):
        sql.check_libraries()
    monkeypatch.setitem(sys.modules, "duckdb", None)
    with pytest.raises(JobError, match="none is installed"):
        sql.check_libraries()
