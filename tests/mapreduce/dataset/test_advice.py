"""A spelling from pandas or another library raises an error that shows our spelling."""

import abc
import copy
import datetime
import inspect
import pickle
import re
import sqlite3
import subprocess
import sys
import traceback
from collections.abc import Sized
from contextlib import closing
from pathlib import Path

import pandas
import polars
import pyarrow
import pytest

import mapreduce
from mapreduce import Dataset
from mapreduce.dataset import options
from mapreduce.dataset.advice import habits, messages
from mapreduce.dataset.running import actions
from mapreduce.errors import JobError
from tests.support.manual import text_of
from tests.support.paths import ROOT

DAY = datetime.date(2024, 5, 13)
ROWS = [
    {"town": "Oslo", "price": 8, "day": DAY, "tags": ["new"]},
    {"town": "Rome", "price": 3, "day": DAY, "tags": []},
]


@pytest.fixture
def names(in_empty_folder, monkeypatch):
    """Yield the variables that the examples use, and let all actions run inline."""
    run_options = actions.run_options
    monkeypatch.setattr(
        actions, "run_options", lambda *arguments: run_options(*arguments) | {"runner": "inline"}
    )
    frame = pandas.DataFrame(ROWS)
    frame.to_parquet("sales.parquet")
    Path("sales.csv").write_text("town,price,day\nOslo,8,2024-05-13\n")
    Path("bare.csv").write_text("Oslo,8\n")
    Path("sales.jsonl").write_text('{"town": "Oslo"}\n')
    Path("notes.txt").write_text("Oslo\n")
    with closing(sqlite3.connect(":memory:")) as connection:
        connection.execute("create table sales (town, price, day, tags)")
        yield {
            "ds": Dataset.from_items(ROWS, per_task=2),
            "other": Dataset.from_items([{"town": "Oslo", "country": "NO"}]),
            "pairs": Dataset.from_items([("Oslo", 8)]),
            "frame": frame,
            "connection": connection,
            "datetime": datetime,
            "Dataset": Dataset,
            "mapreduce": mapreduce,
        }


def run(line, names):
    """Execute a line of code, and compute the dataset that it gives."""
    try:
        code = compile(line, "<example>", "eval")
    except SyntaxError:
        code = compile(line, "<example>", "exec")
    variables = dict(names)
    result = eval(code, variables)
    for value in result, variables["ds"]:
        if isinstance(value, Dataset) and value is not names["ds"]:
            value.collect()


def error_of(guess, names):
    with pytest.raises((AttributeError, TypeError, JobError)) as raised:
        run(guess, names)
    return "".join(traceback.format_exception_only(raised.value))


TABLES = [habits.NAMES, habits.OF_GROUPS, habits.SYNTAX, habits.USAGE, *habits.KEYWORDS.values()]
EXAMPLES = [
    *(example for table in TABLES for example in table.values()),
    habits.SOURCES,
    messages.for_subscript("price", None).partition("\n")[2],
    messages.for_groups("", ["town", "day"]).partition("\n")[2],
]


@pytest.mark.max_cases(slow=40)
@pytest.mark.slow
@pytest.mark.parametrize("line", sorted({s.strip() for e in EXAMPLES for s in e.splitlines()}))
def test_every_example_runs(names, line):
    run(line, names)


GUESSES = {
    "ds.head()": "ds.show(5)",
    "ds.withColumn": "ds.with_columns(",
    "ds.reduceByKey": "reduce_by_key",
    "ds.colect()": "did you mean collect?",
    "ds.kurtosis()": "has no attribute 'kurtosis'\n",
    "ds['unit price']": r'ds.filter("\"unit price\" > 5")',
    "ds[['day', 'town']]": 'ds.select("day", "town")',
    "ds[:5]": "ds.take(5)",
    "ds['tax'] = 1": "ds = ds.with_columns(",
    "del ds['price']": "ds = ds.drop(",
    "ds.columns = ['a']": "ds = ds.rename(",
    "ds.groupby('day').price.sum()": "ds.aggregate(",
    "ds.group_by('day').cost.sum()": 'ds.aggregate("day", rows="count", result=("cost", "sum"))',
    "ds.group_by(['a', 'b'])['cost']": 'ds.aggregate(["a", "b"], rows="count", result=("cost", ',
    "ds.group_by('day').max('cost')": 'result=("cost", "max")',
    "ds.group_by('day').mean()": '"mean"))',
    "ds.group_by('day').size()": 'rows="count"',
    "ds.group_by('day').apply(len)": "ds.map_groups(",
    "ds.group_by('day').aggregate({'price': 'sum'})": 'total=("price", "sum")',
    "ds.group_by('town', 'day')": 'ds.group_by(["town", "day"])',
    "Dataset.read_csv('a.csv')": 'Dataset.read("sales.csv")',
    "Dataset.from_anywhere": "Dataset.from_items(",
    "Dataset(frame)": "Dataset.from_pandas(frame)",
    "mapreduce.read_parquet('a')": "from mapreduce import Dataset\n    Dataset.read(",
    "mapreduce.concat([ds, ds])": "ds.union(other)",
    "Dataset.read('a.csv', usecols=['a'], nrows=5)": 'columns=["town", "price"])\n    Dataset.read',
    "Dataset.read('a.csv', colums=['a'])": "did you mean columns?",
    "ds.rename(columns={'a': 'b'})": 'ds.rename({"town": "city"})',
    "ds.drop('a', inplace=True)": "assign the result",
    "ds.with_columns(tax='price / 4')": 'ds.with_columns({"tax": ',
    "ds.sort(by='a', ascending=False)": "by or ascending; instead, write:\n    ds.sort(",
    "ds.sample(5)": "limit(5)",
    "ds.join(other, left_on='a', right_on='b')": "{left name: right name}",
    "ds.join(other, on='town', suffixes=('', '_r'))": "other.rename(",
    "ds.join(other, 'town')": 'on="town"',
    "ds.join(other)": 'on="id"',
    "ds.join(frame, on='town')": "Dataset.from_pandas(frame)",
    "ds.union([ds, ds])": "union(*datasets)",
    "ds.map_batches(len, batch_format='pandas')": 'format="pandas"',
    "ds.map(len, retry=3)": "retries=3",
    "ds.map(len, memroy=3)": "did you mean memory?",
    "ds.filter(lambda row: row.price > 5)": "row['price']",
    "ds.map_batches(lambda df: df.assign(a=1))": 'format="pandas"',
    "ds.map_batches(lambda df: df['price'])": 'format="pandas"',
    "ds.write('out', mode='overwrite')": "overwrite=True",
    "ds.write('out', schema={})": "price::double",
    "ds.write('out', overwite=True)": "did you mean overwrite?",
}


@pytest.mark.parametrize(("guess", "advice"), GUESSES.items(), ids=list(GUESSES))
def test_a_wrong_guess_shows_the_right_spelling(names, guess, advice):
    assert advice in error_of(guess, names)


def test_an_unknown_option_of_an_action_does_not_list_all_options(names):
    assert "max_attempts" not in error_of("ds.collect(colour=1)", names)


def test_the_manual_and_the_errors_name_the_same_equivalents():
    page = text_of(ROOT / "docs/reference/dataset-methods.md")
    section = page.partition("\n## All methods\n")[2].partition("\n## ")[0]
    rows = re.findall(r"(?m)^\| (`.*?) \|.*?\|(.*)", section)
    assert len(rows) > 20
    for ours, theirs in rows:
        for name in set(re.findall(r"`(\w+)(?=[`(])", theirs)) - set(dir(Dataset)):
            cause, _, example = messages.for_attribute(name, dir(Dataset), None).partition("\n")
            assert cause.endswith("instead, write:"), name
            assert set(re.findall(r"`(\w+)`", ours)) & set(re.findall(r"\w+", example)), name


def test_the_tables_name_nothing_that_exists_and_nothing_twice():
    theirs = " ".join(habits.NAMES).split()
    assert not set(theirs) & set(dir(Dataset))
    assert len(set(map(messages._squeezed, theirs))) == len(theirs)
    assert habits.USAGE.keys() <= set(dir(Dataset))
    for method, table in habits.KEYWORDS.items():
        accepted = {*inspect.signature(getattr(Dataset, method)).parameters}
        accepted |= options.ActionOptions.__optional_keys__
        assert not [keyword for keyword in accepted if messages._example(table, keyword)]


@pytest.mark.slow
def test_a_type_error_of_a_function_is_not_taken_for_a_wrong_argument(names):
    with pytest.raises(TypeError, match="has no len") as raised:
        Dataset.range(1).map(len).take(1)
    assert "ds.take" not in "".join(traceback.format_exception_only(raised.value))


@pytest.mark.slow
def test_statistics_of_whole_groups_still_work(names):
    groups = names["ds"].group_by("town")
    assert groups.max("key") == "Rome"
    assert groups.sum(lambda group: len(group[1])) == 2


@pytest.mark.slow
def test_a_dataset_is_an_iterable_without_a_length_for_other_libraries(names):
    numbers = Dataset.range(3)
    assert numbers
    assert not isinstance(numbers, Sized)
    assert not any(hasattr(numbers, name) for name in ("__len__", "head", "price", "_repr_html_"))
    assert not hasattr(Dataset, "read_csv")
    for same in numbers, copy.copy(numbers), copy.deepcopy(numbers):
        assert list(same) == [0, 1, 2]
    assert list(pickle.loads(pickle.dumps(numbers))) == [0, 1, 2]
    assert pandas.Series(numbers).tolist() == [0, 1, 2]
    assert pandas.DataFrame(names["ds"]).shape == polars.DataFrame(names["ds"]).shape == (2, 4)
    assert dict(inspect.getmembers(numbers)).keys() >= {"map", "collect"}
    assert all(hasattr(numbers, name) for name in dir(numbers))
    assert pyarrow.table({"n": numbers})["n"].to_pylist() == [0, 1, 2]


@pytest.mark.slow
def test_a_subclass_keeps_its_own_methods_and_errors():
    class Mine(Dataset, abc.ABC):
        async def fetch(self): ...

        @property
        def broken(self):
            return None.missing

    assert inspect.iscoroutinefunction(Mine.fetch)
    with pytest.raises(AttributeError, match="'NoneType' object has no attribute 'missing'"):
        _ = Mine(Dataset.range(1)._node).broken


@pytest.mark.slow
def test_the_tables_are_not_imported_before_a_mistake():
    program = (
        "import sys; from mapreduce import Dataset; Dataset.range(1).collect(runner='inline');"
        "sys.exit('mapreduce.dataset.advice.habits' in sys.modules)"
    )
    assert subprocess.run([sys.executable, "-c", program]).returncode == 0
