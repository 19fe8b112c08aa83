"""Tests of a map task's progress (`mapreduce.engine.tasks.progress`)."""

import gzip
from pathlib import Path

import pytest

from dynamo.store import MemoryStore
from mapreduce.data import inputs
from mapreduce.data.inputs import Slice
from mapreduce.engine.tasks.progress import ProgressReader


def progress_per_record(*files: Path, input_format: str = "text") -> list[float]:
    """Read `files` as one split, and return the progress at each record."""
    slices = [Slice(str(file), 0, file.stat().st_size, source="local") for file in files]
    watched = ProgressReader(
        inputs.open_reader(MemoryStore()), sum(part.size_bytes for part in slices)
    )
    found = []
    for part in slices:
        for batch in inputs.reading(part, input_format).read(part, watched):
            watched.begin(batch)
            found += [watched.progress() for _ in batch.pairs]
    return found


def test_map_progress_follows_the_current_record_rather_than_bytes_read(tmp_path):
    (tmp_path / "a").write_text("to be\n" * 4)
    (tmp_path / "b").write_text("not to be\n" * 2 + "not to be\n" * 2)
    assert progress_per_record(tmp_path / "a") == [0.0, 0.25, 0.5, 0.75]
    both = progress_per_record(tmp_path / "a", tmp_path / "b")
    assert both == [0, 6 / 64, 12 / 64, 18 / 64, 24 / 64, 34 / 64, 44 / 64, 54 / 64]


def test_map_progress_is_zero_during_a_single_whole_file_record(tmp_path):
    (tmp_path / "a").write_text("to be\n" * 4)
    assert progress_per_record(tmp_path / "a", input_format="whole") == [0.0]


@pytest.mark.long
def test_map_progress_of_compressed_files_uses_compressed_bytes(tmp_path):
    (tmp_path / "a.gz").write_bytes(gzip.compress(b"to be\n" * 4))
    (tmp_path / "b.gz").write_bytes(gzip.compress(b"to be\n" * 4))
    assert progress_per_record(tmp_path / "a.gz", tmp_path / "b.gz") == [
        part / 8 for part in range(8)
    ]
    numbers = "".join(f"{number * number}\n" for number in range(400_000))
    (tmp_path / "large.gz").write_bytes(gzip.compress(numbers.encode()))
    progress = progress_per_record(tmp_path / "large.gz")
    assert progress == sorted(progress)
    assert 0.4 < progress[200_000] < 0.7
