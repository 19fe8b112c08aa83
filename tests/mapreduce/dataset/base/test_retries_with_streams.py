"""Copying an item for `retries` or `on_error` does not consume the streams in the item."""

import io
import logging
import socket
import threading
from types import SimpleNamespace

import pytest

from mapreduce import Dataset
from mapreduce.values.snapshots import snapshot
from mapreduce.values.spare_copies import spare_copy


class LazyNumber:
    """A number that is read from a stream when first used or pickled.

    Invalid data raises an error only on that first read.
    """

    def __init__(self, stream):
        self.stream = stream
        self.number = 0

    def load(self):
        if self.stream and not self.stream.closed:
            with self.stream:
                self.number = int(self.stream.read())
        return self.number

    def __getstate__(self):
        return {"number": self.load(), "stream": None}


@pytest.fixture
def paths(tmp_path):
    for text in "7", "bad", "worse":
        (tmp_path / text).write_text(text)
    return Dataset.from_items(sorted(tmp_path.iterdir()), per_task=2)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("wrap", "unwrap"),
    [
        (lambda lazy: lazy, lambda item: item),
        (lambda lazy: ("key", {"pages": [lazy]}), lambda item: item[1]["pages"][0]),
        (lambda lazy: SimpleNamespace(check=lambda: 1, lazy=lazy), lambda item: item.lazy),
    ],
)
def test_item_that_lazily_reads_a_corrupt_file_is_rejected(paths, wrap, unwrap, capsys):
    opened = paths.map(lambda path: wrap(LazyNumber(path.open())))
    loaded = opened.map(lambda item: unwrap(item).load(), on_error="reject")
    assert loaded.collect(runner="inline") == [7]
    assert "warning" not in capsys.readouterr().err


@pytest.mark.slow
def test_retry_of_an_open_file_warns_once(paths, capsys, monkeypatch):
    monkeypatch.setattr("mapreduce.dataset.base.retries.FIRST_DELAY_S", 1e-6)
    opened = paths.map(lambda path: LazyNumber(path.open()))
    opened.map(LazyNumber.load, retries=1).collect(runner="inline")
    assert capsys.readouterr().err.count("may have consumed") == 1


@pytest.mark.slow
def test_each_retry_reads_an_in_memory_stream_afresh(paths, capsys, monkeypatch):
    monkeypatch.setattr("mapreduce.dataset.base.retries.FIRST_DELAY_S", 1e-6)
    opened = paths.map(lambda path: LazyNumber(io.BytesIO(path.read_bytes())))
    assert opened.map(LazyNumber.load, retries=2, on_error="reject").collect(runner="inline") == [7]
    assert "warning" not in capsys.readouterr().err


@pytest.mark.slow
def test_read_error_while_copying_an_item_is_raised(paths):
    async def load(lazy):
        return lazy.load()

    with pytest.raises(ValueError, match="Load the data in the function that opens the"):
        paths.map(lambda path: LazyNumber(path.open())).map(load).collect(runner="inline")


@pytest.mark.parametrize("other", [lambda: LazyNumber(io.StringIO("worse")), threading.Lock])
def test_snapshot_raises_first_read_error_despite_second_error_in_item(other):
    with pytest.raises(ValueError, match="'bad'"):
        snapshot([LazyNumber(io.StringIO("bad")), other()])


def test_snapshot_returns_uncopyable_item_unchanged():
    class Handle:
        def __getstate__(self):
            raise RuntimeError("a handle can't be copied")

    assert snapshot(item := [Handle()]) is item


def test_item_copy_shares_only_the_object_that_holds_a_socket():
    with socket.socket() as connection:
        item = [SimpleNamespace(connection=connection), SimpleNamespace(log=logging.getLogger())]
        spare, shares_stream = spare_copy(item)
    assert shares_stream
    assert spare[0] is item[0]
    assert spare[1] is not item[1]
