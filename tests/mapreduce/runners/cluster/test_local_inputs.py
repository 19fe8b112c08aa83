"""Python programs upload inputs with relative paths to a real cluster."""

import datetime
import random
import shutil
import zipfile
from collections import Counter
from pathlib import Path

import pyarrow.parquet
import pytest
from click.testing import CliRunner

from dynamo import files
from dynamo.cli.mapreduce import main
from dynamo.errors import DynamoError
from mapreduce import Cluster, Dataset, context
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
def on_cluster(cluster, tmp_path, monkeypatch):
    """Change to a folder that contains books/, and return the options for a cluster action."""
    monkeypatch.chdir(tmp_path)
    Path("books/old").mkdir(parents=True)
    for name, text in BOOKS.items():
        Path("books", name).write_text(text)
    return {"runner": "cluster", "cluster": cluster.config.path}


def copies(cluster: Cluster) -> set[str]:
    return {path for path in files.paths_under(cluster.store, "/uploads") if path.endswith(".txt")}


def test_cluster_job_reads_a_local_folder_and_writes_to_the_store(on_cluster):
    WORDS.write("/out/words", format="parquet", **on_cluster)
    rows = Dataset.read("/out/words").collect(**on_cluster)
    assert {row["key"]: row["value"] for row in rows} == COUNTS


@pytest.mark.long
def test_only_a_changed_file_is_uploaded_and_mapped_again(cluster, on_cluster):
    options = {**on_cluster, "reuse": True, "task_per_file": True}
    WORDS.write("/out/first", **options)
    before = copies(cluster)
    Path("books/a.txt").write_text("changed\n")
    result = WORDS.write("/out/second", **options)
    assert [Path(path).name for path in copies(cluster) - before] == ["a.txt"]
    assert result.summary["steps"][0]["map"]["reused"] == 2


def test_overlapping_local_inputs_give_the_same_items_on_a_cluster_as_inline(on_cluster):
    overlapping = Dataset.read("books/b.txt", "books/old/b.txt", "books", "books/a*")
    lines = overlapping.union(Dataset.read("books/a.txt").map(str.upper))
    assert lines.collect(**on_cluster) == lines.collect(runner="inline")


def test_tasks_see_the_local_names_of_uploaded_files(on_cluster):
    shutil.make_archive("all", "zip", "books")
    named = "./books/old/", "books/a.txt", "*/b.t?t", "*.zip"
    files = Dataset.read(*named, format="whole").map(lambda pair: (pair[0], context().input))
    seen = files.collect(**on_cluster)
    assert seen == files.collect(runner="inline")
    assert {("books/a.txt",) * 2, ("all.zip/a.txt",) * 2} < set(seen)


def test_small_local_join_input_is_broadcast_and_the_result_can_be_persisted(on_cluster, capsys):
    marked = Dataset.read("books/b.txt").map(lambda line: (line.split()[0], "marked"))
    joined = WORDS.join(marked)
    joined.explain(**on_cluster)
    assert "join(broadcast)" in capsys.readouterr().out
    persisted = joined.persist(**on_cluster)
    assert persisted.take(1) == [("that", (2, "marked"))]
    again = Dataset.from_items([("that", 0)]).join(persisted, broadcast=True)
    assert again.collect() == [("that", (0, (2, "marked")))]


@pytest.mark.long
def test_take_hashes_and_uploads_only_what_it_needs(cluster, on_cluster, monkeypatch):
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

    assert lines.take(3, **on_cluster, split_bytes=50_000) == every[:3]
    (copy,) = copies(cluster) - before
    assert files.stat(cluster.store, copy).size_bytes == sum(hashed) == 112_500
    assert lines.take(1000, **on_cluster, split_bytes=50_000) == every[:1000]
    assert {Path(path).name for path in copies(cluster) - before} == {"a.txt"}


_DRAW = random.Random(1).getrandbits
TEXTS = [f"{_DRAW(500_000):x}" for _ in range(40)]
"""Random strings with a total size of 5 MB."""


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
    """Write each string to its own file, and read each file as a separate input."""
    for number, text in enumerate(TEXTS):
        Path(str(number)).write_text(text)
    whole = Dataset.read(*map(str, range(len(TEXTS))), format="whole")
    return whole.map(lambda pair: pair[1])


@pytest.mark.max_cases(slow=1)
@pytest.mark.parametrize("written", [in_zip, in_parquet, in_whole_files])
def test_take_on_a_multi_step_pipeline_uploads_only_the_start_of_the_input(
    written, cluster, on_cluster, monkeypatch
):
    monkeypatch.setattr(taking, "FIRST_BYTES", 1_500_000)
    large = written().map(lambda text: ("key", text), cpus=1)
    small = Dataset.read("books/b.txt").map(lambda line: ("key", line))
    texts = large.join(small, broadcast=True).map(lambda pair: pair[1][0], memory=1 << 20)
    before = set(files.paths_under(cluster.store, "/uploads"))
    assert texts.take(1, **on_cluster) == TEXTS[:1]
    new = set(files.paths_under(cluster.store, "/uploads")) - before
    assert sum(files.stat(cluster.store, path).size_bytes for path in new) < 2_000_000


def test_take_uploads_more_until_the_input_ends(on_cluster, monkeypatch):
    monkeypatch.setattr(taking, "FIRST_BYTES", 8000)
    assert Dataset.read("books").take(9, **on_cluster) == "".join(BOOKS.values()).splitlines()
    pairs = Dataset.read("books").map(lambda line: (line, 1))
    assert pairs.join(pairs.reduce_by_key("sum"), broadcast=True).filter(
        lambda pair: pair[1][1] > 1
    ).take(1, **on_cluster) == [("that is", (1, 2))]


def test_nothing_is_uploaded_for_a_job_that_is_refused(cluster, on_cluster):
    Path("books/new.txt").write_text("new\n")
    before = copies(cluster)
    with pytest.raises(InputMissing, match="no such local file"):
        Dataset.read("books", "boks").collect(**on_cluster)
    with pytest.raises(DynamoError, match="no input"):
        Dataset.read(Path("books").absolute()).collect(**on_cluster)
    with pytest.raises(DynamoError):
        WORDS.write("relative", **on_cluster)
    assert copies(cluster) == before


def test_uploaded_inputs_are_kept_until_their_job_is_removed(cluster, on_cluster):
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
