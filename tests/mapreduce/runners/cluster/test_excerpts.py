"""An excerpt (a partial upload) of a local input has the same splits and first records."""

import bz2
import gzip
import io
import json
import lzma
import random
import tarfile
import zipfile
from pathlib import Path

import pyarrow.parquet
import pytest

from dynamo.store import MemoryStore
from mapreduce import Dataset
from mapreduce.data import inputs
from mapreduce.errors import NotUploaded
from mapreduce.runners.cluster import input_copies

pytestmark = pytest.mark.slow

_DRAW = random.Random(1).getrandbits
WORDS = [f"{_DRAW(128):032x}" for _ in range(50_000)]
TEXT = "".join(f"{word}\n" for word in WORDS).encode()
FIRST_BYTES = 530_000
"""The excerpt size, chosen so that the file's uploaded tail covers pyarrow's first 64 KiB read."""


def parquet(path: Path) -> None:
    pyarrow.parquet.write_table(pyarrow.table({"word": WORDS}), path, row_group_size=1000)


def tar(path: Path) -> None:
    with tarfile.open(path, "w") as archive:
        member = tarfile.TarInfo("words")
        member.size = len(TEXT)
        archive.addfile(member, io.BytesIO(TEXT))


def zipped(path: Path) -> None:
    with zipfile.ZipFile(path, "w") as archive:
        archive.writestr("words", TEXT)


def members(path: Path) -> None:
    with zipfile.ZipFile(path, "w", zipfile.ZIP_DEFLATED) as archive:
        for start in range(0, len(TEXT), 33_000):
            archive.writestr(str(start), TEXT[start : start + 33_000])


def nested(path: Path) -> None:
    zipped(Path("inner.zip"))
    with zipfile.ZipFile(path, "w") as archive:
        archive.write("inner.zip")


def folder(path: Path) -> None:
    path.mkdir()
    for number in range(10):
        (path / str(number)).write_bytes(TEXT[number * 33_000 :][: 200_000 * (number % 3)])


def pickled(path: Path) -> None:
    Dataset.from_items(WORDS, per_task=len(WORDS)).write(path, format="pickle", runner="inline")


CASES = {
    "a.txt": ("auto", TEXT),
    "wide.txt": ("auto", TEXT.decode().encode("utf-16")),
    "long.txt": ("auto", b"short\n" * 1000 + b"x" * 700_000 + b"\nlast\n"),
    "a.csv": ("auto", b"word\n" + b"".join(b'"%s\n"\n' % line for line in TEXT.split())),
    "a.jsonl": ("auto", "\n".join(map(json.dumps, WORDS)).encode()),
    "a.gz": ("auto", lambda path: path.write_bytes(gzip.compress(TEXT, 1))),
    "a.bz2": ("auto", lambda path: path.write_bytes(bz2.compress(TEXT, 1))),
    "a.xz": ("auto", lambda path: path.write_bytes(lzma.compress(TEXT, preset=0))),
    "a.parquet": ("auto", parquet),
    "a.tar": ("auto", tar),
    "a.zip": ("auto", zipped),
    "members.zip": ("whole", members),
    "nested.zip": ("auto", nested),
    "folder": ("auto", folder),
    "fixed": ("fixed:size=33", TEXT),
    "pickled": ("pickle", pickled),
    "whole": ("whole", TEXT),
}


@pytest.fixture(autouse=True)
def here(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    for size in "inputs.reader.BLOCK_BYTES", "inputs.archives.BLOCK_BYTES", "codecs.OUTPUT_BYTES":
        monkeypatch.setattr(f"mapreduce.data.{size}", 4096)
    monkeypatch.setattr("mapreduce.data.inputs.archives.COPIED_BYTES", 4096)


def read(kind, paths, format, store):
    """Return each split's name and size, and the record values up to the first missing byte."""
    specs = [inputs.InputSpec(path, format) for path in paths]
    splits, values = inputs.plan(kind, specs, store, split_bytes=60_000), []
    reader = inputs.open_reader(store)
    try:
        for split in splits:
            reader.prepare(split.slices)
            for part in split.slices:
                read_format = inputs.reading(part, format)
                for file, its_reader in inputs.files_of(part, reader, read_format):
                    for batch in read_format.read(file, its_reader):
                        values += (value for _, value in batch.pairs)
    except NotUploaded:
        values.append(NotUploaded)
    return [(split.name, split.size_bytes) for split in splits], values


def uploaded(store, first_bytes):
    readings = [input_copies.Reading([path], size) for path, size in first_bytes.items()]
    found = input_copies.find(store, list(first_bytes), readings=readings)
    input_copies.upload(store, found)
    return found


@pytest.mark.max_cases(slow=2)
@pytest.mark.parametrize("name", CASES)
def test_partly_uploaded_input_yields_its_first_records_then_not_uploaded(name):
    format, content = CASES[name]
    content(Path(name)) if callable(content) else Path(name).write_bytes(content)
    store = MemoryStore()
    found = uploaded(store, {name: FIRST_BYTES})
    assert sum(copy.size_bytes for copy in found.copies) <= FIRST_BYTES * 9 // 8
    splits, (*first, end) = read("store", found.paths, format, store)
    all_splits, every = read("local", [name], format, store)
    assert (splits, first, end) == (all_splits, every[: len(first)], NotUploaded)
    assert first or name == "whole"


def test_file_is_uploaded_whole_if_another_input_needs_all_of_it():
    folder(Path("folder"))
    store = MemoryStore()
    found = uploaded(store, {"folder": 1000, "folder/8": 0})
    assert read("store", found.paths[1:], "text", store) == read(
        "local", ["folder/8"], "text", store
    )
    assert input_copies.delete_unused(store, found.paths[:1]) == 0
    assert input_copies.delete_unused(store, []) == len(found.copies) == 5
