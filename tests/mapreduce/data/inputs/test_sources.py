"""Contract tests that run against every kind of input source."""

import gzip
from collections.abc import Iterator, Sequence
from pathlib import Path

import pytest

from mapreduce.data import formats, inputs
from mapreduce.data.inputs import InputSpec, Split
from mapreduce.errors import InputMissing, JobError
from tests.mapreduce.data.inputs.places import KINDS, StorePlace, place_of

pytestmark = pytest.mark.slow


@pytest.fixture(params=KINDS)
def place(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[StorePlace]:
    with place_of(request.param, tmp_path) as place:
        yield place


def plan(place: StorePlace, *names: str, split_bytes: int = 1 << 20) -> list[Split]:
    named = [InputSpec(place.path(name)) for name in names]
    return inputs.plan(place.plain, named, place.store, split_bytes=split_bytes)


def lines(place: StorePlace, splits: Sequence[Split]) -> list[tuple[str, int, str]]:
    """Read the splits as tasks do, and return (file name, position, line) for each record."""
    found = []
    for split in splits:
        reader = inputs.open_reader(place.store)
        reader.prepare(split.slices)
        for part in split.slices:
            for batch in formats.reading("text").read(part, reader):
                found += [(name_of(part.path), *record) for record in batch.pairs]
    return found


def name_of(path: str) -> str:
    return path.partition("::")[0].rpartition("/")[2].removeprefix("book-")


def expected(name: str, content: bytes) -> list[tuple[str, int, str]]:
    found, position = [], 0
    for line in content.splitlines(keepends=True):
        found.append((name, position, line.decode().rstrip("\n")))
        position += len(line)
    return found


CONTENTS = {
    "a.txt": b"to be\nor not\n",
    "b.txt": b"",
    "c.txt": b"".join(
        b"%05d is a line of any length%s\n" % (n, b"!" * (n % 90)) for n in range(300)
    ),
    "d.txt": b"x" * 5000 + b"\nno end",
}


@pytest.mark.max_cases(slow=6)
@pytest.mark.parametrize("split_bytes", [1 << 20, 7001, 1500])
def test_every_line_is_read_once_whatever_the_size_of_splits(
    place: StorePlace, split_bytes: int
) -> None:
    for name, content in CONTENTS.items():
        place.put(name, content)
    splits = plan(place, "", split_bytes=split_bytes)
    wanted = [line for name, content in CONTENTS.items() for line in expected(name, content)]
    assert sorted(lines(place, splits)) == sorted(wanted)


@pytest.mark.max_cases(slow=5)
def test_files_are_split_only_if_the_source_supports_range_reads(
    place: StorePlace, request: pytest.FixtureRequest
) -> None:
    place.put("d.txt", CONTENTS["d.txt"])
    slices = [part for split in plan(place, "d.txt", split_bytes=1000) for part in split.slices]
    in_one = {"zip", "http-whole", "http-endless"} & set(request.node.callspec.params.values())
    assert len(slices) == (1 if in_one else 6)
    assert {part.splittable for part in slices} == {not in_one}


def test_input_that_names_a_file_reads_only_that_file(place: StorePlace) -> None:
    place.put("a.txt", CONTENTS["a.txt"])
    place.put("b.txt", b"something else\n")
    assert lines(place, plan(place, "a.txt")) == expected("a.txt", CONTENTS["a.txt"])


def test_glob_matches_data_files_but_not_success_markers(place: StorePlace) -> None:
    if place.path("").startswith("keys:"):
        pytest.skip("does not apply: keys have prefixes")
    for name in ("a.txt", "c.txt", "c.csv", "_SUCCESS"):
        place.put(name, b"line\n")
    assert [name for name, _, _ in lines(place, plan(place, "*.txt"))] == ["a.txt", "c.txt"]
    assert {name for name, _, _ in lines(place, plan(place, "*"))} == {"a.txt", "c.csv", "c.txt"}


HIDDEN = ["_SUCCESS", ".a.txt.crc", "b/._c.txt", ".ipynb_checkpoints/a.txt", "_temporary/0/a.txt"]


def read_names(place: StorePlace, name: str) -> list[str]:
    """Return the base names of the files that the input `name` reads."""
    return [path for path, _, _ in lines(place, plan(place, name))]


@pytest.mark.max_cases(slow=6)
def test_hidden_files_are_read_only_where_an_input_names_them(place: StorePlace) -> None:
    if place.path("").startswith("keys:"):
        pytest.skip("does not apply: keys are no files")
    for name in ("a.txt", "b/c.txt", *HIDDEN):
        place.put(name, b"line\n")
    assert read_names(place, "") == ["a.txt", "c.txt"]
    assert read_names(place, "**/*") == ["a.txt", "c.txt"]
    assert read_names(place, "_S*") == read_names(place, "_SUCCESS") == ["_SUCCESS"]
    assert read_names(place, "_*") == ["_SUCCESS", "a.txt"]  # it matches a hidden folder too
    assert read_names(place, "b/.*") == ["._c.txt"]
    assert read_names(place, ".ipynb_checkpoints/*") == ["a.txt"]
    with pytest.raises(InputMissing, match="everything there is hidden, such as '_SUCCESS'"):
        plan(place, "?SUCCESS" if "http" not in place.path("") else "*SUCCESS")


def test_folder_with_only_hidden_files_is_refused(place: StorePlace) -> None:
    if place.path("").startswith("keys:"):
        pytest.skip("does not apply: keys are no files")
    for name in HIDDEN:
        place.put(name, b"line\n")
    with pytest.raises(InputMissing, match="everything there is hidden, such as"):
        plan(place, "")


def test_empty_output_with_checksum_files_is_an_empty_input(place: StorePlace) -> None:
    if place.path("").startswith("keys:"):
        pytest.skip("does not apply: keys are no files")
    for name in ("_SUCCESS", "._SUCCESS.crc", ".DS_Store"):
        place.put(name, b"line\n")
    assert read_names(place, "") == []


@pytest.mark.max_cases(slow=4)
def test_existing_name_takes_precedence_over_a_glob_pattern(place: StorePlace) -> None:
    if place.path("").startswith("keys:"):
        pytest.skip("does not apply: keys have prefixes")
    names = ["year [2024]/a b.txt", "year 2/a b.txt", "[ab].txt", "a.txt", "100%25.txt"]
    for name in names:
        place.put(name, name.encode())
    for given, name in {
        "year [2024]/*.txt": "year [2024]/a b.txt",
        "year [2024]": "year [2024]/a b.txt",
        "year [2024]/a b.txt": "year [2024]/a b.txt",
        "year [[]*[]]/a*": "year [2024]/a b.txt",
        "[ab].txt": "[ab].txt",
        "[a].txt": "a.txt",
    }.items():
        assert [line for _, _, line in lines(place, plan(place, given))] == [name]
    if "http" not in place.path(""):  # In an HTTP URL, %25 means %.
        assert read_names(place, "100%25.txt") == read_names(place, "100%*") == ["100%25.txt"]


@pytest.mark.parametrize("kind", ["store", "local", "file", "s3", "http", "sftp", "ftp"])
def test_double_colon_in_a_file_name_is_taken_literally(kind: str, tmp_path: Path) -> None:
    with place_of(kind, tmp_path) as place:
        place.put("std::map.txt.gz", gzip.compress(b"line"))
        for name in ("std::map.txt.gz", "", "*::*"):
            assert [line for _, _, line in lines(place, plan(place, name))] == ["line"]


def test_a_file_that_is_named_twice_is_read_once(place: StorePlace) -> None:
    place.put("a.txt", b"line\n")
    assert len(lines(place, plan(place, "", "a.txt"))) == 1


@pytest.mark.parametrize("missing", ["nothing.txt", "no*.txt"])
def test_missing_file_or_unmatched_glob_raises_input_missing(
    place: StorePlace, missing: str
) -> None:
    place.put("a.txt", b"line\n")
    with pytest.raises(InputMissing, match="no input"):
        plan(place, "a.txt", missing)


def test_file_changed_after_planning_is_read_as_planned_or_refused(place: StorePlace) -> None:
    place.put("a.txt", b"one\n")
    splits = plan(place, "a.txt")
    planned = lines(place, splits)
    place.put("a.txt", b"another\n")
    if splits[0].slices[0].source == "store":  # The store retains replaced files.
        assert lines(place, splits) == planned
        return
    with pytest.raises(JobError, match=r"a\.txt[^ ]*' was changed"):
        lines(place, splits)


def test_file_removed_after_planning_fails_the_read(place: StorePlace) -> None:
    place.put("a.txt", b"one\n")
    splits = plan(place, "a.txt")
    place.remove("a.txt")
    with pytest.raises(JobError, match=r"a\.txt[^ ]*' was changed or removed"):
        lines(place, splits)


def test_compressed_file_is_one_slice_and_is_decompressed(place: StorePlace) -> None:
    content = CONTENTS["c.txt"]
    place.put("c.txt.gz", gzip.compress(content, mtime=0))
    splits = plan(place, "c.txt.gz", split_bytes=100)
    assert sum(len(split.slices) for split in splits) == 1
    assert lines(place, splits) == expected("c.txt.gz", content)


def test_input_of_only_an_empty_file_gives_one_empty_split(place: StorePlace) -> None:
    place.put("a.txt", b"")
    splits = plan(place, "")
    assert len(splits) == 1
    assert lines(place, splits) == []


def test_reading_past_the_end_of_a_file_returns_no_bytes(place: StorePlace) -> None:
    content = bytes(range(256)) * 4000
    place.put("a.bin", content)
    [split] = plan(place, "a.bin", split_bytes=1 << 21)
    reader = inputs.open_reader(place.store)
    reader.prepare(split.slices)
    [part] = split.slices
    assert b"".join(reader.read(part, 0, part.stop)) == content
    assert b"".join(reader.read(part, len(content), len(content) + 10)) == b""
