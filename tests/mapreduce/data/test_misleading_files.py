"""Files and paths that are not what they seem to be."""

import gzip
import io
import tarfile

import pytest

from mapreduce import Job
from mapreduce.data.codecs import packed_as
from mapreduce.errors import JobError


@pytest.mark.parametrize("kind", [tarfile.USTAR_FORMAT, tarfile.GNU_FORMAT, tarfile.PAX_FORMAT])
def test_tar_archive_is_recognized_by_its_whole_magic(kind):
    content = io.BytesIO()
    with tarfile.open(fileobj=content, mode="w", format=kind) as archive:
        archive.addfile(tarfile.TarInfo("a"))
    assert packed_as(content.getvalue()) == ".tar"
    assert packed_as(b"." * 256 + b"mustard seeds") == packed_as(b"." * 257 + b"ustar  x") == ""


def test_compressed_file_without_bytes_is_refused(tmp_path):
    (tmp_path / "empty.txt").touch()
    (tmp_path / "empty.txt.gz").write_bytes(gzip.compress(b""))
    assert not Job("copy").run(tmp_path, runner="inline").notes
    (tmp_path / "failed.txt.gz").touch()
    (tmp_path / "failed.txt.zst").touch()
    with pytest.raises(JobError, match=r"failed.txt.gz' has 0 bytes \(2 compressed files"):
        Job("copy").run(tmp_path, runner="inline")
