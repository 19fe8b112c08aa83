"""SQL operations discard a column's values after their last use, and prepare each query once."""

import random

import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from mapreduce import Dataset
from mapreduce.data.sql import database, evaluation
from mapreduce.data.sql.evaluation import evaluate
from mapreduce.data.sql.parsing import parse
from mapreduce.engine.plan import plan_version
from mapreduce.errors import JobError

pytestmark = pytest.mark.slow

INLINE = {"runner": "inline", "max_attempts": 1}
NOTES = [random.Random(number).randbytes(500).hex() for number in range(100)]


@pytest.fixture
def notes(tmp_path):
    pq.write_table(pa.table({"id": range(100), "Note": NOTES}), tmp_path / "notes.parquet")
    return Dataset.read(tmp_path / "notes.parquet")


@pytest.mark.parametrize("version", [1, plan_version.LATEST])
def test_column_is_not_shuffled_after_its_last_use(version, notes, tmp_path):
    for data in notes.filter("note <> ''"), notes.with_columns({"id": "id + len(note) - 1000"}):
        with plan_version.recorded_in({plan_version.KEY: version}):
            ids = data.sort("id", reducers=1).drop("Note")
            result = ids.write(tmp_path / "out.parquet", overwrite=True, **INLINE)
        assert list(result) == [{"id": number} for number in range(100)]
        assert (result.counters["shuffle_bytes"] < 10_000) == (version > 1)


def test_column_is_kept_for_later_sql_and_for_other_consumers(notes):
    shared = notes.filter("note <> ''")
    long = shared.rename({"Note": "Text"}).sort("id").filter("len(TEXT) = 1000").select("id")
    rows = shared.select("id").union(long).collect(**INLINE)
    assert [row["id"] for row in rows] == [*range(100)] * 2


def test_pruned_column_still_causes_name_collision_in_a_join(notes):
    with pytest.raises(JobError, match="both sides of the join have the field 'Note'"):
        notes.filter("note <> ''").join(notes, on="id").count(**INLINE)


def computed(text, values=(), **columns):
    arrays = {name: pa.array(column) for name, column in columns.items()}
    size = len(next(iter(arrays.values())))
    return evaluate(parse(text, dict(values)), arrays, size).to_pylist()


def test_cached_query_reads_each_new_batch_even_after_an_error():
    assert computed("a::int + 1", a=["1"]) == [2]
    prepared = database._database().relation.cache_info().misses
    with pytest.raises(JobError, match="Could not convert"):
        computed("a::int + 1", a=["x"])
    assert computed("a::int + 1", a=["2", None]) == [3, None]
    assert database._database().relation.cache_info().misses == prepared


def test_sql_parameters_apply_to_each_new_batch():
    for a, b in (1, 1), (2, 1), (2, 5):
        assert computed("a + $b", {"b": b}, a=[a]) == [a + b]


def test_query_is_correct_after_its_cached_view_is_evicted():
    for number in [*range(database.MAX_KEPT + 3)] * 2:
        column = [{f"field {number}": number}]
        assert computed("a", a=column) == column


@pytest.mark.parametrize("as_table", [True, False])
def test_expressions_of_with_columns_share_a_query(as_table, monkeypatch):
    sizes, table_of = [], evaluation.table_of
    monkeypatch.setattr(
        evaluation, "table_of", lambda named, size: sizes.append(size) or table_of(named, size)
    )
    rows = [{f"f{number}": row + number for number in range(20)} for row in range(3)]
    source = Dataset.from_arrow(pa.Table.from_pylist(rows))
    doubled = (source if as_table else source.map(dict)).with_columns(
        {name: f"{name} * $factor -- scaled" for name in rows[0]}, values={"factor": 2}
    )
    assert doubled.collect(**INLINE) == [{name: 2 * row[name] for name in row} for row in rows]
    assert list(filter(None, sizes)) == [3]


EXPRESSIONS = [
    *("coalesce(none, 0)", "coalesce(none, 'x')", "none + 1", "typeof(none)", "none.inner"),
    *("n * 1.19", "n * 1.19::decimal(9, 2)", "n::hugeint", "to_days(n::int)", "result_0"),
    *("[n + 1 for n in list]", "list is null", "list[1]", "try(text::int)", "$p || n", "$p::int"),
    "if(text = 'x', 0, text::int)",
]


@pytest.mark.max_cases(slow=2)
@pytest.mark.parametrize("as_table", [True, False])
@pytest.mark.parametrize("needs_retry", [[], ["date '2024-01-01' + coalesce(none, 30)"]])
def test_shared_query_gives_each_expression_its_own_result(as_table, needs_retry):
    table = pa.table({"n": [1, None], "none": [None] * 2, "list": [[5], None], "text": ["7", "x"]})
    source = Dataset.from_arrow(table.append_column("result_0", [[8, 9]]))
    source = source if as_table else source.map(dict)

    def results(texts):
        added = source.with_columns({f"={text}": text for text in texts}, values={"p": "3"})
        rows = added.collect(**INLINE)
        return [repr([row[f"={text}"] for row in rows]) for text in texts]

    texts = EXPRESSIONS + needs_retry
    assert results(texts) == [results([text])[0] for text in texts]


def test_lambda_variable_is_not_mistaken_for_the_field_of_another_expression():
    orders = Dataset.from_items([{"item": {"price": 5}, "extras": [{"price": 9}]}])
    added = orders.with_columns({"a": "item.price", "b": "[item.price for item in extras]"})
    assert added.select("a", "b").collect(**INLINE) == [{"a": 5, "b": [9]}]


def test_error_in_a_shared_query_names_its_expression():
    rows = Dataset.from_items([{"a": 1, "b": "x"}])
    with pytest.raises(JobError, match=r"can't compute b::int: .*\(b is string\)"):
        rows.with_columns({"c": "a + 1", "d": "b::int", "e": "a + 2"}).collect(**INLINE)
