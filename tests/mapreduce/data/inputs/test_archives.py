"""Archives are read file by file."""

import gzip
import io
import tarfile
import zipfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from dynamo.files import write
from dynamo.store import MemoryStore
from mapreduce import Job, Mapper
from mapreduce.data import formats, inputs
from mapreduce.data.inputs import InputSpec
from mapreduce.errors import BadRecord
from tests.mapreduce.data.inputs.places import StorePlace, place_of

FILES = {
    "a.txt": b"to be\n",
    "logs/may.txt.gz": gzip.compress(b"or not\n"),
    "logs/empty.txt": b"",
    "__MACOSX/._a.txt": b"\x00\x05",
    "logs/long.txt": b"x" * 3_000_000 + b"\nend",
}
LINES = [("a.txt", "to be"), ("logs/may.txt.gz", "or not"), ("logs/long.txt", "x" * 3_000_000)]
LINES += [("logs/long.txt", "end")]


def packed(name: str, files: dict[str, bytes]) -> bytes:
    """Return a zip or tar archive of `files`, depending on the extension of `name`."""
    file = io.BytesIO()
    if name.endswith(".zip"):
        with zipfile.ZipFile(file, "w", zipfile.ZIP_DEFLATED) as archive:
            archive.writestr("logs/", b"")
            for path, content in files.items():
                archive.writestr(path, content)
        return file.getvalue()
    mode = "w:" + {"tgz": "gz", "tar": ""}.get(ending := name.rpartition(".")[2], ending)
    with tarfile.open(name, mode, fileobj=file) as tar:  # type: ignore[call-overload]
        for path, content in files.items():
            member = tarfile.TarInfo(f"./{path}")
            member.size = len(content)
            tar.addfile(member, io.BytesIO(content))
    return file.getvalue()


def lines(place: StorePlace, name: str, split_bytes: int = 1000) -> list[tuple[str, str]]:
    """Read an archive, and return (member path, line) for each record."""
    given = [InputSpec(place.path(name))]
    [split] = inputs.plan(place.plain, given, place.store, split_bytes=split_bytes)
    reader = inputs.open_reader(place.store)
    reader.prepare(split.slices)
    text = formats.reading("text")
    return [
        (file.path.partition(f"{name}/")[2], line)
        for part in split.slices
        for file, its_reader in inputs.files_of(part, reader, text)
        for batch in text.read(file, its_reader)
        for _, line in batch.pairs
    ]


@pytest.fixture
def place(tmp_path: Path) -> Iterator[StorePlace]:
    with place_of("local", tmp_path) as place:
        yield place


@pytest.mark.max_cases(slow=9)
@pytest.mark.slow
@pytest.mark.parametrize("kind", ["store", "local", "keys", "s3", "http", "http-endless"])
@pytest.mark.parametrize("name", ["all.zip", "all.tar", "all.tgz"])
def test_archive_members_are_read_from_every_kind_of_source(
    kind: str, name: str, tmp_path: Path
) -> None:
    with place_of(kind, tmp_path) as place:
        place.put(name, packed(name, FILES))
        assert lines(place, name) == LINES


@pytest.mark.slow
@pytest.mark.parametrize("direction", [1, -1])
def test_zip_archive_is_fetched_once_regardless_of_its_index_order(direction: int) -> None:
    file, store = io.BytesIO(), MemoryStore()
    with zipfile.ZipFile(file, "w") as archive:
        for number in range(100):
            archive.writestr(str(number), f"{number:30000}")
        archive.filelist = archive.filelist[::direction]
    write(store, "/all.zip", io.BytesIO(file.getvalue()))
    [split] = inputs.plan("store", [InputSpec("/all.zip")], store, split_bytes=None)
    reader = inputs.open_reader(store)
    reader.prepare(split.slices)
    members = inputs.files_of(split.slices[0], reader, formats.reading("text"))
    numbers = [int(b"".join(own.read(member, 0, 0))) for member, own in members]
    assert numbers == list(range(100))[::direction]
    assert reader.read_bytes < 1.1 * split.size_bytes


@pytest.mark.slow
@pytest.mark.parametrize("name", ["all.tar.gz", "all.tar.bz2", "all.TAR.xz"])
def test_a_tar_may_be_compressed(name: str, place: StorePlace) -> None:
    place.put(name, packed(name, FILES))
    assert lines(place, name) == LINES


@pytest.mark.parametrize("outer", ["all.zip", "all.tar"])
def test_archives_in_archives_are_read_too(outer: str, place: StorePlace) -> None:
    inner = {name: packed(name, {"a.txt": b"line\n"}) for name in ("x.zip", "x.tgz")}
    place.put(outer, packed(outer, inner))
    assert lines(place, outer) == [("x.zip/a.txt", "line"), ("x.tgz/a.txt", "line")]


@pytest.mark.parametrize("name", ["all.zip", "all.tar"])
def test_empty_archive_has_no_records(name: str, place: StorePlace) -> None:
    place.put(name, packed(name, {}))
    assert lines(place, name) == []
    place.put(name, b"")
    assert lines(place, name) == []


@pytest.mark.parametrize("name", ["all.zip", "all.tar"])
def test_archive_with_only_hidden_files_is_refused(name: str, place: StorePlace) -> None:
    place.put(name, packed(name, {"__MACOSX/._a.txt": b"x"}))
    with pytest.raises(BadRecord, match="hidden, such as '__MACOSX"):
        lines(place, name)


@pytest.mark.parametrize("name", ["all.zip", "all.tar", "all.tgz"])
@pytest.mark.parametrize("left", [0.2, 0.6, 0.9])
def test_truncated_archive_is_refused(name: str, left: float, place: StorePlace) -> None:
    files = {f"{number}.txt": b"%d\n" % number * 100 for number in range(99)}
    content = packed(name, files)
    size = int(len(content) * left)
    for cut in (size, max(1, size // 512) * 512):
        place.put(name, content[:cut])
        with pytest.raises(BadRecord, match=f"{name}.*(can't be unpacked|cut off)"):
            lines(place, name)


def test_corrupt_tar_header_is_not_mistaken_for_the_end_of_the_archive(place: StorePlace) -> None:
    content = bytearray(packed("all.tar", {"a.txt": b"1\n", "b.txt": b"2\n"}))
    content[1024 + 3] ^= 1
    place.put("all.tar", bytes(content))
    with pytest.raises(BadRecord, match="bad checksum at byte 1,024"):
        lines(place, "all.tar")


def test_concatenated_tar_archives_are_refused(place: StorePlace) -> None:
    place.put("all.tar", packed("all.tar", {"a": b"1"}) * 2)
    with pytest.raises(BadRecord, match="another archive follows its end"):
        lines(place, "all.tar")


def test_links_in_an_archive_are_refused(place: StorePlace) -> None:
    file = io.BytesIO()
    with tarfile.open(fileobj=file, mode="w") as tar:
        link = tarfile.TarInfo("latest.txt")
        link.type, link.linkname = tarfile.SYMTYPE, "a.txt"
        tar.addfile(link)
    place.put("all.tar", file.getvalue())
    with pytest.raises(BadRecord, match=r"'latest.txt' is a link"):
        lines(place, "all.tar")


@pytest.mark.parametrize("end", [".zip", ".tar", ".gz"])
def test_archive_without_an_extension_is_not_read_as_text(end: str, place: StorePlace) -> None:
    place.put("table", gzip.compress(b"1") if end == ".gz" else packed(f"x{end}", {"a": b"1"}))
    with pytest.raises(BadRecord, match=f"/table' is not text but .* a {end} file"):
        lines(place, "table", 1 << 20)


class Names(Mapper):
    def map(self, key, value):  # type: ignore[no-untyped-def]
        yield self.context.input, value


@pytest.mark.slow
def test_job_sees_each_archive_member_under_its_own_path(tmp_path: Path) -> None:
    path = tmp_path / "all.zip"
    path.write_bytes(packed("all.zip", {"a.txt": b"1\n", "b/c.csv": b"2\n"}))
    found = dict(Job("names", mapper=Names, reducers=0).run(path, runner="inline"))
    assert found == {f"{path}/a.txt": "1", f"{path}/b/c.csv": "2"}
    whole = dict(Job("whole", input_format="whole").run(path, runner="inline"))
    assert whole == {f"{path}/a.txt": "1\n", f"{path}/b/c.csv": "2\n"}


@pytest.mark.parametrize("name", ["all.zip", "all.tgz"])
def test_archive_read_as_whole_bytes_is_not_unpacked(name: str, tmp_path: Path) -> None:
    path = tmp_path / name
    path.write_bytes(packed(name, {"a.txt": b"1\n"}))
    found = dict(Job("whole", input_format="whole:bytes=yes").run(path, runner="inline"))
    assert found == {str(path): path.read_bytes()}


@pytest.mark.filterwarnings("ignore:Duplicate name")
@pytest.mark.parametrize("name", ["all.tar", "all.zip"])
@pytest.mark.parametrize("second", ["a.txt", "b/a.txt"])
def test_repeated_member_name_is_refused(name, second, tmp_path):
    file = tmp_path / name
    file.write_bytes(packed(name, {"a.txt": b"old\n"}))
    (update := tmp_path / "update").write_text("new\n")
    with zipfile.ZipFile(file, "a") if name == "all.zip" else tarfile.open(file, "a") as archive:
        (archive.write if name == "all.zip" else archive.add)(update, second)
    job = Job("read", reducers=0)
    if second == "a.txt":
        with pytest.raises(BadRecord, match=r"contains 'a.txt' more than once"):
            job.run(file, runner="inline")
    else:
        assert [line for _, line in job.run(file, runner="inline")] == ["old", "new"]
