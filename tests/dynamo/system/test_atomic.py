"""Local files appear complete or not at all, with the right permissions and links."""

import os
from pathlib import Path

import pytest

from dynamo.system import atomic

create_and_overwrite = pytest.mark.parametrize("open_file", [atomic.create, atomic.overwrite])


@pytest.fixture
def old(tmp_path):
    (tmp_path / "old").write_bytes(b"old")
    return tmp_path / "old"


def write(open_file, path):
    with open_file(path) as file:
        file.write(b"new")


@create_and_overwrite
@pytest.mark.parametrize("name", ["old", "absent", "link"])
def test_an_interrupted_write_changes_nothing(open_file, name, old, tmp_path):
    def interrupt():
        with open_file(tmp_path / name) as file:
            file.write(b"half")
            raise KeyboardInterrupt

    (tmp_path / "link").symlink_to(old)
    with pytest.raises(KeyboardInterrupt):
        interrupt()
    left = {path.name: path.read_bytes() for path in tmp_path.iterdir()}
    assert left == {"old": b"old", "link": b"old"}


def test_two_writers_of_one_file_do_not_mix(old):
    with atomic.create(old) as file:
        file.write(b"last")
        atomic.write(old, b"the first")
    assert old.read_bytes() == b"last"


def test_atomic_write_accepts_a_file_name_near_the_length_limit(tmp_path):
    atomic.write(path := tmp_path / ("\N{GRINNING FACE}" * 63), b"new")
    assert path.read_bytes() == b"new"


def test_explicit_mode_overrides_the_mode_of_the_replaced_file(old):
    atomic.write(old, b"secret", 0o600)
    assert old.stat().st_mode & 0o777 == 0o600


@create_and_overwrite
def test_atomic_write_error_names_the_target_path(open_file, tmp_path):
    with pytest.raises(FileNotFoundError, match=r"/no/file'$"):
        write(open_file, tmp_path / "no/file")


def test_create_replaces_a_link(old, tmp_path):
    (link := tmp_path / "link").symlink_to(old)
    write(atomic.create, link)
    assert (link.read_bytes(), old.read_bytes()) == (b"new", b"old")


@pytest.mark.parametrize(
    ("make_link", "name"), [(os.symlink, "old"), (os.symlink, "absent"), (os.link, "old")]
)
def test_overwrite_writes_through_a_link(make_link, name, old, tmp_path):
    make_link(tmp_path / name, tmp_path / "link")
    write(atomic.overwrite, tmp_path / "link")
    assert (tmp_path / name).read_bytes() == b"new"


def test_overwrite_keeps_the_mode_and_updates_the_modification_time(old):
    old.chmod(0o750)
    os.utime(old, (0, 0))
    with atomic.overwrite(old) as file:
        assert os.fstat(file.fileno()).st_mode & 0o777 == 0o750
    assert old.stat().st_mode & 0o777 == 0o750
    assert old.stat().st_mtime > 0


@create_and_overwrite
def test_a_pipe_is_written_in_place(open_file, tmp_path):
    os.mkfifo(pipe := tmp_path / "pipe")
    with os.fdopen(os.open(pipe, os.O_RDONLY | os.O_NONBLOCK), "rb") as reader:
        write(open_file, pipe)
        assert reader.read() == b"new"


def test_overwrite_follows_a_link_to_a_pipe_without_a_name(tmp_path):
    reading, writing = os.pipe()
    with os.fdopen(reading, "rb") as reader, os.fdopen(writing, "wb"):
        (tmp_path / "log").symlink_to(f"/dev/fd/{writing}")
        write(atomic.overwrite, tmp_path / "log")
        assert reader.read(3) == b"new"


@create_and_overwrite
def test_dev_fd_path_is_written_in_place(open_file, old):
    with old.open("r+b") as file:
        write(open_file, Path(f"/dev/fd/{file.fileno()}"))
        assert file.read() == b"new"
