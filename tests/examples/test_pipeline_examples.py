"""Compare the pipeline examples with DuckDB, Dask and exactly computed results."""

import itertools
import json
import random
import subprocess
import sys
from pathlib import Path

import duckdb
import pyarrow.parquet
import pytest

from examples import clean_corpus, near_duplicates, sessions, shop_trends
from mapreduce import Dataset
from tests.examples.random_inputs import write_documents, write_log, write_users
from tests.examples.running import EXAMPLES, run

pytestmark = pytest.mark.slow

VISITS = """
    with marked as (
        select *, coalesce(time - lag(time) over (partition by name order by time) > 1800, true) new
        from read_csv($log, delim='\t', names=['name', 'time', 'page'], header=false)
    ), numbered as (
        select *, sum(new::int) over (partition by name order by time) visit from marked
    )
    select name, country, min(time), max(time) - min(time), count(*)
    from numbered join read_csv($users, delim='\t', names=['name', 'country'], header=false)
    using (name) group by name, country, visit
"""


def test_visits_example_matches_duckdb(tmp_path: Path) -> None:
    log, users = write_log(tmp_path), write_users(tmp_path)
    with log.open("a") as file:  # add unordered and simultaneous clicks, and gaps near 1800 s
        file.writelines(f"user000001\t{time}\t/\n" for time in (3601, 0, 1800, 0))
    ran = run(
        "visits", log, output=tmp_path / "out", split_bytes=20_000, params={"users": str(users)}
    )
    expected = duckdb.execute(VISITS, {"log": str(log), "users": str(users)}).fetchall()
    assert sorted(ran.lines) == sorted("\t".join(map(str, row)) for row in expected)
    assert "user000001\tcountry1\t0\t1800\t3" in ran.lines


def similarity(one: list[str], other: list[str]) -> float:
    runs, other_runs = (set(zip(words, words[1:], words[2:])) for words in (one, other))
    return len(runs & other_runs) / len(runs | other_runs)


def test_near_duplicate_groups_are_the_connected_components_of_similar_texts() -> None:
    chance = random.Random(1)
    families = []
    for size in (1, 1, 2, 3, 40):
        family = [[f"w{chance.randrange(10**6)}" for _ in range(200)]]
        while len(family) < size:
            family.append([*family[-1][6:], *(f"w{chance.randrange(10**6)}" for _ in range(6))])
        assert all(similarity(*neighbours) > 0.9 for neighbours in itertools.pairwise(family))
        families.append(family)
    assert similarity(families[-1][0], families[-1][-1]) == 0  # grouping needs several rounds
    names = iter(chance.sample(range(100, 999), 47))
    named = [{str(next(names)): " ".join(words) for words in family} for family in families]

    lines = [f"{name}\t{text}" for family in named for name, text in family.items()]
    found = near_duplicates.groups(Dataset.from_items(lines), runner="inline").collect()
    assert sorted(found) == sorted((name, min(one)) for one in named[2:] for name in one)


def test_texts_without_near_duplicates_give_no_group() -> None:
    texts = Dataset.from_items(["a\tto be or not to be", "b\tthat is", "c\t"])
    assert near_duplicates.groups(texts, runner="inline").collect() == []


@pytest.mark.long
def test_the_command_of_near_duplicates_works(tmp_path: Path) -> None:
    (tmp_path / "texts.tsv").write_text("b\tTo be or not\na\tto be or NOT\nc\tthe question\n")
    command = [sys.executable, str(EXAMPLES / "near_duplicates.py"), "texts.tsv", "out/"]
    subprocess.run(command, cwd=tmp_path, check=True)
    assert sorted(Dataset.read(tmp_path / "out").collect(runner="inline")) == ["a\ta", "b\ta"]


def lines_from_dask(example: str, output: Path, *inputs: Path) -> list[str]:
    """Run the Dask version of an example, and return its sorted output lines."""
    command = [sys.executable, "-m", f"tests.examples.dask_{example}", output, *inputs]
    subprocess.run(command, cwd=EXAMPLES.parent, check=True)
    return sorted(line for part in output.glob("part-*") for line in part.read_text().splitlines())


@pytest.mark.long
def test_visits_example_matches_dask(tmp_path: Path) -> None:
    log, users = write_log(tmp_path), write_users(tmp_path)
    ran = run(
        "visits", log, output=tmp_path / "out", split_bytes=20_000, params={"users": str(users)}
    )
    assert sorted(ran.lines) == lines_from_dask("visits", tmp_path / "dask", log, users) != []


@pytest.mark.long
def test_near_duplicates_example_matches_dask(tmp_path: Path) -> None:
    documents = write_documents(tmp_path)
    groups = near_duplicates.groups(Dataset.read(documents, format="text"), processes=2)
    lines = sorted(map("\t".join, groups.collect()))
    assert lines == lines_from_dask("near_duplicates", tmp_path / "dask", documents) != []


def test_a_corpus_is_cleaned_into_four_files(tmp_path: Path) -> None:
    good = [{"id": n, "text": f"This is the  text of page {n}."} for n in range(10)]
    bad = {
        "too short": "Hi",
        "few letters": "1 2 3 4 5 ++++++",
        "repeated": good[3]["text"].upper(),
    }
    lines = [*map(json.dumps, good), *(json.dumps({"id": 0, "text": one}) for one in bad.values())]
    broken = [b"{", b"[]", b'{"id": 1, "text": null}', b'{"id": 1, "text": "\xff"}']
    (tmp_path / "a.jsonl").write_bytes(b"\n".join([*map(str.encode, lines), *broken]))
    result = clean_corpus.job().run(tmp_path / "a.jsonl", output=tmp_path / "out", runner="inline")
    assert (len(result.parts), result.rejected) == (4, dict.fromkeys(bad, 1) | {"broken": 4})
    rows = pyarrow.parquet.read_table(tmp_path / "out").sort_by("id").to_pylist()
    same = {"words": 7, "file": str(tmp_path / "a.jsonl")}
    assert rows == [
        {"id": str(n), "text": f"This is the text of page {n}."} | same for n in range(10)
    ]
    assert Dataset.read(tmp_path / "out/_rejected-*").count(runner="inline") == 7


def test_sessions_example_splits_at_long_pauses(tmp_path: Path) -> None:
    clicks = [("ann", 5000, "c"), ("ann", 0, "a"), ("bo", 7, "a"), ("ann", 1800, "b")]
    lines = (f'{{"user": "{user}", "at_s": {at}, "page": "{page}"}}\n' for user, at, page in clicks)
    (tmp_path / "clicks.jsonl").write_text("".join(lines))
    ran = sessions.job.to_job().run(tmp_path / "clicks.jsonl", runner="inline")
    assert sorted(tuple(row.values()) for row in ran) == [
        ("ann", 1, 2, 1800, "b"),
        ("ann", 2, 1, 0, "c"),
        ("bo", 1, 1, 0, "a"),
    ]


def test_shop_trends_example_fits_a_line_to_daily_sales(tmp_path: Path) -> None:
    sales = ["2025-03-04,a,90", "2025-03-01,a,100", "2025-03-04,a,40", "2025-03-02,b,7"]
    (tmp_path / "sales.csv").write_text("\n".join(["day,shop,cents", *sales]))
    ran = shop_trends.job.to_job().run(tmp_path / "sales.csv", runner="inline")
    assert list(ran) == [{"shop": "a", "trend": 10, "forecast": 140}]
