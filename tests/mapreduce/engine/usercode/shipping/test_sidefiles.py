"""Tests of uploading side files to the store and reading them back."""

import io
from pathlib import Path

import pytest

from dynamo import files
from dynamo.store import MemoryStore
from mapreduce.cluster import side_file_uploads
from mapreduce.engine.plan.specs import Code, JobSpec
from mapreduce.engine.usercode.shipping import sidefiles
from mapreduce.errors import JobError


class InterruptedOnce(MemoryStore):
    """A store that raises KeyboardInterrupt once, when it receives the second file."""

    def put(self, key, value, **options):
        if list(self.list("/")) and not getattr(self, "interrupted", False):
            self.interrupted = True
            raise KeyboardInterrupt
        return super().put(key, value, **options)


def test_interrupted_upload_leaves_no_side_files_in_the_store(tmp_path: Path) -> None:
    for name in ("stop.txt", "names.txt"):
        (tmp_path / name).write_text("the\n")
    sent = sidefiles.from_paths([tmp_path / "stop.txt", tmp_path / "names.txt"])
    spec = JobSpec(name="job", inputs=(), output="/out", code=Code(), files=sent)
    store = InterruptedOnce()
    with pytest.raises(KeyboardInterrupt):
        side_file_uploads.uploaded(spec, store)
    assert store.interrupted
    assert list(store.list("")) == []
    again = side_file_uploads.uploaded(spec, store)
    assert [b"".join(files.read(store, side.path)) for side in again.files] == [b"the\n"] * 2


def test_a_side_file_that_another_user_has_changed_is_refused(tmp_path: Path) -> None:
    (tmp_path / "stopwords.txt").write_text("the\n")
    store = MemoryStore()
    spec = JobSpec(
        name="wc",
        inputs=(),
        output="/out",
        files=sidefiles.from_paths([tmp_path / "stopwords.txt"]),
    )
    spec = side_file_uploads.uploaded(spec, store)
    [side] = spec.files

    def find(run: str) -> Path:
        found = sidefiles.SideFiles(spec, run, "store", store, tmp_path)
        return found.find("stopwords.txt")

    assert find("first").read_text() == "the\n"
    files.write(store, side.path, io.BytesIO(b"all\n"))
    with pytest.raises(JobError, match="not the one that was sent with the job"):
        find("second")
