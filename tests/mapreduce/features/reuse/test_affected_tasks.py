"""Only the affected tasks rerun when a list, an earlier job's output or a limit changes."""

import os
import resource
from pathlib import Path

import pytest

from mapreduce import Cluster, Dataset
from mapreduce.features.reuse import versions

pytestmark = pytest.mark.slow


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def written(items, output="out", **options):
    """Write a dataset, and return its joined lines and how many first-step map tasks ran."""
    result = items.write(
        output, **{"reuse": True, "overwrite": True, "runner": "inline", **options}
    )
    maps = result.summary["steps"][0]["map"]
    return "".join(result), maps["tasks"] - maps["reused"]


def check_list(output, **how):
    for letters, tasks in ("abcd", 2), ("abcd", 0), ("abcde", 1), ("abxde", 1):
        items = Dataset.from_items([one * 600_000 for one in letters], per_task=2)
        assert written(items.map(min), output, **how) == (letters, tasks)


def test_only_changed_blocks_of_a_list_input_rerun_locally():
    check_list("out", runner="local", processes=1)


@pytest.mark.long
def test_only_changed_blocks_of_a_list_input_rerun_on_a_cluster(common_cluster):
    with Cluster(common_cluster.path) as cluster:
        check_list("/out", runner="cluster", cluster=cluster)


def test_rewritten_output_reruns_its_readers_only_if_its_bytes_changed(monkeypatch):
    second = Dataset.read("first").map(str.upper)
    for tasks in 1, 0:
        written(Dataset.from_items(["a"]), "first")
        assert written(second) == ("A", tasks)
    status = (part := Path("first/part-00000")).stat()
    part.write_text("b\n")
    os.utime(part, ns=(status.st_atime_ns, status.st_mtime_ns))
    assert written(second) == ("B", 1)
    monkeypatch.delattr(versions, "content_digest")  # An untouched file must not be hashed again.
    assert written(second) == ("B", 0)


def needing_memory(letter):
    limits = (resource.getrlimit(kind)[0] for kind in (resource.RLIMIT_AS, resource.RLIMIT_DATA))
    if letter == "b" and any(0 < limit < 64 << 30 for limit in limits):
        raise MemoryError
    return letter


@pytest.mark.long
def test_raising_the_memory_limit_restores_a_skipped_record_in_all_stages(capsys):
    letters = Dataset.from_items(["a", "b"]).map(needing_memory).repartition(1).distinct()
    how = {"runner": "local", "processes": 1, "skip_bad_records": 1, "max_attempts": 1}
    for limit_gib, expected in (8, ("a", 2)), (8, ("a", 0)), (128, ("ab", 1)):
        assert written(letters, memory_limit_bytes=limit_gib << 30, **how) == expected
        assert ("skipped records: 1" in capsys.readouterr().err) == (limit_gib == 8)


def test_reuse_note_explains_that_a_new_file_renumbers_later_tasks():
    Path("in").mkdir()
    for name in "ba":
        Path("in", name).write_text(name)
        lines = Dataset.read("in").map(lambda line: {"task": line})
        result = lines.write("out", overwrite=True, reuse=True, task_per_file=True, runner="inline")
    assert "2 tasks had to run: in/a is new, later tasks have new numbers" in str(result.notes)


@pytest.mark.parametrize(("added", "expected"), [("3", ("2", 0)), ("x", ("'2'", 1))])
def test_unread_partition_causes_a_rerun_only_if_it_changes_a_column_type(added, expected):
    shops = Dataset.read("t", partitions={"shop": 2}).map(lambda row: repr(row["shop"]))
    for shop, result in ("2", ("2", 1)), (added, expected):
        Path(f"t/shop={shop}").mkdir(parents=True)
        Path(f"t/shop={shop}/a.jsonl").write_text("{}")
        assert written(shops) == result


def test_success_marker_that_changes_tsv_parsing_causes_a_rerun():
    Path("t").mkdir()
    Path("t/part-00000.tsv").write_text("a\n1\n\n2\n")
    rows = Dataset.read("t").map(lambda row: row["a"] or "-")
    assert written(rows) == ("12", 1)
    Path("t/_SUCCESS").touch()
    assert written(rows) == ("1-2", 1)
