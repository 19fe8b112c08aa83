"""Tests for the order and cost of S3 listings, and for joining byte ranges, in memory."""

import io
from itertools import islice

import pytest
from hypothesis import given
from hypothesis import strategies as st

from dynamo import files
from dynamo.files.manifest import of_small_file
from dynamo.s3 import joining, keys, names
from dynamo.store import MemoryStore

TEXTS = st.lists(st.sampled_from(["a", "/", "/", "-", ".", ".s3", "é"]), max_size=5).map("".join)


class Counting(MemoryStore):
    listed = read = 0

    def _read(self, *arguments):
        self.read += 1
        return super()._read(*arguments)

    def _list(self, *arguments):
        for key in super()._list(*arguments):
            self.listed += 1
            yield key


@pytest.mark.slow
@given(st.sets(TEXTS, max_size=30), TEXTS.map(lambda t: t[:2]), st.sampled_from("/.-") | TEXTS)
def test_listing_resumes_after_any_key_in_s3_order(texts, prefix, delimiter):
    store, written = MemoryStore(), {key for key in texts if names.path_of("b", key)}
    paths = [names.marker_of("b"), "/b/.s3-uploads/1/upload", "/b2/a"]
    store.multi_put(dict.fromkeys([*paths, *(names.path_of("b", key) for key in written)], b""))
    expected = set()
    for rest in (key[len(prefix) :] for key in written if key.startswith(prefix)):
        head, found, _ = rest.partition(delimiter) if delimiter else (rest, "", "")
        expected.add((prefix + head + found, bool(found)))
    for after in {"", *texts, *(name for name, _ in expected)}:
        listed = [one[:2] for one in keys.entries(store, "b", prefix, delimiter, after)]
        assert listed == sorted(entry for entry in expected if entry[0] > after)


def test_listing_page_skips_grouped_keys_and_the_rest_of_the_bucket():
    store = Counting()
    store.multi_put({f"/b/{one}{n}": b"" for one in (".s3-uploads/", "a-", "c") for n in range(99)})
    page = [one[:2] for one in islice(keys.entries(store, "b", delimiter="-", expected=3), 3)]
    assert page == [("a-", True), ("c0", False), ("c1", False)]
    assert store.listed < 20


def test_names_sorting_before_folder_markers_need_no_read_per_folder():
    store = Counting()
    written = [f"{n}/.gitignore" for n in range(100)] + [f"{n}/" for n in range(0, 100, 3)]
    store.multi_put({names.path_of("b", key): b"" for key in written})
    assert [one.name for one in keys.entries(store, "b", expected=1000)] == sorted(written)
    assert store.read <= 1


@pytest.mark.slow
@given(st.lists(st.tuples(st.integers(0, 12), st.integers(0, 12)), max_size=4), st.integers(0, 12))
def test_joined_file_contains_the_bytes_of_its_source_ranges(ranges, middle):
    store, data = MemoryStore(), b"abcdefghijkl"
    source = files.concatenate(of_small_file(data[at : at + 4]) for at in (0, 4, 8))

    def contents(file, start=0, stop=100):
        return b"".join(files.read_range(store, file, start, stop))

    def store_again(piece):
        cut = contents(piece.covering, piece.start, piece.stop)
        return files.write(store, "/cut", io.BytesIO(cut))

    def joined(spans):
        pieces = [piece for span in spans for piece in joining.pieces_of(store, source, *span)]
        return files.concatenate(joining.as_files(pieces, store_again))

    assert contents(joined(ranges)) == b"".join(data[start:stop] for start, stop in ranges)
    assert joined(ranges)._is_sealed
    assert joined([(0, middle), (middle, 12)]).version == source.version
