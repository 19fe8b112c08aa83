"""Python programs upload the inputs that have relative paths: on a real cluster."""

import datetime
import random
import zipfile
from collections import Counter
from pathlib import Path

import pyarrow.parquet
import pytest
from click.testing import CliRunner

from dynamo import files
from dynamo.cli.mapreduce import main
from dynamo.errors import DynamoError
from mapreduce import Cluster, Dataset
from mapreduce.dataset.running import taking
from mapreduce.errors import InputMissing
from mapreduce.runners.cluster import transfers

pytestmark = pytest.mark.slow

BOOKS = {"a.txt": "To be or\nnot to be\n", "b.txt": "that is\n", "old/b.txt": "that is\n"}
COUNTS = Counter("".join(BOOKS.values()).lower().split())
WORDS = Dataset.read("books/").flat_map(str.split).count_by(str.lower)


@pytest.fixture(scope="module")
def cluster(common_cluster):
    with Cluster(common_cluster.path) as cluster:
        yield cluster


@pytest.fixture
def there(cluster, tmp_path, monkeypatch):
    """The options of an action on the cluster, in a folder with books/."""
    monkeypatch.chdir(tmp_path)
    Path("books/old").mkdir(parents=True)
    for name, text in BOOKS.items():
        Path("books", name).write_text(text)
    return {"runner": "cluster", "cluster": cluster.config.path}


def copies(cluster: Cluster) -> set[str]:
    return {path for path in files.paths_under(cluster.store, "/uploads") if path.endswith(".txt")}


def test_a_local_folder_is_counted_into_the_store(there):
    WORDS.write("/out/words", format="parquet", **there)
    rows = Dataset.read("/out/words").collect(**there)
    assert {row["key"]: row["value"] for row in rows} == COUNTS


def test_only_a_changed_file_is_uploaded_and_mapped_again(cluster, there):
    options = {**there, "reuse": True, "task_per_file": True}
    WORDS.write("/out/first", **options)
    before = copies(cluster)
    Path("books/a.txt").write_text("changed\n")
    result = WORDS.write("/out/second", **options)
    assert [Path(path).name for path in copies(cluster) - before] == ["a.txt"]
    assert result.summary["steps"][0]["map"]["reused"] == 2


def test_several_inputs_have_the_items_that_they_have_here(there):
    overlapping = Dataset.read("books/b.txt", "books/old/b.txt", "books", "books/a*")
    lines = overlapping.union(Dataset.read("books/a.txt").map(str.upper))
    assert lines.collect(**there) == lines.collect(runner="inline")


def test_a_small_local_side_is_broadcast_and_results_persist(there, capsys):
    marked = Dataset.read("books/b.txt").map(lambda line: (line.split()[0], "marked"))
    joined = WORDS.join(marked)
    joined.explain(**there)
    assert "join(broadcast)" in capsys.readouterr().out
    assert joined.persist(**there).take(1) == [("that", (2, "marked"))]


def test_take_hashes_and_uploads_only_what_it_needs(cluster, there, monkeypatch):
    hashed, digest = [], transfers.digest

    def noted(path, progress, missing):
        return digest(path, hashed.append, missing)

    monkeypatch.setattr(transfers, "digest", noted)
    monkeypatch.setattr(taking, "FIRST_BYTES", 100_000)
    Path("logs").mkdir()
    for name in "abc":
        Path("logs", f"{name}.txt").write_text("".join(f"{name}{n:98}\n" for n in range(12_000)))
    lines, before = Dataset.read("logs").sample(0.5).map(str.split), copies(cluster)
    every = lines.collect(runner="inline", split_bytes=50_000)

    assert lines.take(3, **there, split_bytes=50_000) == every[:3]
    (copy,) = copies(cluster) - before
    assert files.stat(cluster.store, copy).size_bytes == sum(hashed) == 112_500
    assert lines.take(1000, **there, split_bytes=50_000) == every[:1000]
    assert {Path(path).name for path in copies(cluster) - before} == {"a.txt"}


_DRAW = random.Random(1).getrandbits
TEXTS = [f"{_DRAW(500_000):x}" for _ in range(40)]
"""5 MB."""


def in_zip() -> Dataset[str]:
    with zipfile.ZipFile("texts.zip", "w") as archive:
        for number, text in enumerate(TEXTS):
            archive.writestr(str(number), text)
    return Dataset.read("texts.zip")


def in_parquet() -> Dataset[str]:
    times = [datetime.datetime.now(datetime.UTC)] * len(TEXTS)
    table = pyarrow.table({"text": TEXTS, "time": times})
    pyarrow.parquet.write_table(table, "texts", row_group_size=4)
    return Dataset.read("texts", format="parquet").map(lambda row: row["text"])


def in_whole_files() -> Dataset[str]:
    """Each is an input of its own."""
    for number, text in enumerate(TEXTS):
        Path(str(number)).write_text(text)
    whole = Dataset.read(*map(str, range(len(TEXTS))), format="whole")
    return whole.map(lambda pair: pair[1])


@pytest.mark.parametrize("written", [in_zip, in_parquet, in_whole_files])
def test_take_uploads_a_beginning_for_an_earlier_step(written, cluster, there, monkeypatch):
    monkeypatch.setattr(taking, "FIRST_BYTES", 1_500_000)
    large = written().map(lambda text: ("key", text), cpus=1)
    small = Dataset.read("books/b.txt").map(lambda line: ("key", line))
    texts = large.join(small, broadcast=True).map(lambda pair: pair[1][0], memory=1 << 20)
    before = set(files.paths_under(cluster.store, "/uploads"))
    assert texts.take(1, **there) == TEXTS[:1]
    new = set(files.paths_under(cluster.store, "/uploads")) - before
    assert sum(files.stat(cluster.store, path).size_bytes for path in new) < 2_000_000


def test_take_uploads_more_until_the_input_ends(there, monkeypatch):
    monkeypatch.setattr(taking, "FIRST_BYTES", 8000)
    assert Dataset.read("books").take(9, **there) == "".join(BOOKS.values()).splitlines()
    pairs = Dataset.read("books").map(lambda line: (line, 1))
    assert pairs.join(pairs.reduce_by_key("sum"), broadcast=True).filter(
        lambda pair: pair[1][1] > 1
    ).take(1, **there) == [("that is", (1, 2))]


def test_nothing_is_uploaded_for_a_job_that_is_refused(cluster, there):
    Path("books/new.txt").write_text("new\n")
    before = copies(cluster)
    with pytest.raises(InputMissing, match="no such local file"):
        Dataset.read("books", "boks").collect(**there)
    with pytest.raises(DynamoError, match="no input"):
        Dataset.read(Path("books").absolute()).collect(**there)
    with pytest.raises(DynamoError):
        WORDS.write("relative", **there)
    assert copies(cluster) == before


def test_copies_are_kept_as_long_as_their_job(cluster, there):
    def delete_uploads() -> None:
        words = ["rm", "--uploads", "--config", str(cluster.config.path)]
        assert not CliRunner().invoke(main, words).exit_code

    Path("own.txt").write_text("own\n")
    before = copies(cluster)
    job = cluster.submit(Dataset.read().to_job(), "own.txt")
    job.wait()
    (own,) = copies(cluster) - before
    delete_uploads()
    assert own in copies(cluster)
    job.remove(output=True)
    delete_uploads()
    assert own not in copies(cluster)
