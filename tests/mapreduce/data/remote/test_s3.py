"""S3-specific behaviour: buckets, folders that are only key prefixes, and folder markers."""

import pytest

from dynamo.store import MemoryStore
from mapreduce import Dataset
from mapreduce.data import inputs
from mapreduce.data.inputs import InputSpec
from mapreduce.data.outputs import open_output
from mapreduce.errors import InputMissing, JobError, OutputExists
from tests.mapreduce import s3

pytestmark = pytest.mark.slow


def found(path: str) -> list[str]:
    splits = inputs.plan("local", [InputSpec(path)], MemoryStore(), split_bytes=1 << 20)
    return [part.path for split in splits for part in split.slices]


def put(url: str, content: bytes = b"line\n") -> str:
    s3.client().pipe_file(url, content)
    return url


def test_s3_folder_does_not_match_longer_names_with_the_same_prefix() -> None:
    folder = s3.new_folder()
    put(f"{folder}/log-old/a.txt")
    mine = [put(f"{folder}/log/{name}.txt") for name in ("a", "b/c", "b/d")]
    assert found(f"{folder}/log") == found(f"{folder}/log/") == mine
    assert found(f"{folder}/l*/b/*") == mine[1:]
    with pytest.raises(InputMissing, match="no input"):
        found(f"{folder}/lo")


def test_s3_folder_marker_is_neither_input_nor_existing_output() -> None:
    folder = s3.new_folder()
    put(f"{folder}/log/", b"")
    put(f"{folder}/out/", b"")
    assert found(f"{folder}/log") == []
    mine = put(f"{folder}/log/a.txt")
    assert found(f"{folder}/log") == found(f"{folder}/log/*") == [mine]
    open_output("local", f"{folder}/out", MemoryStore()).check_absent()


def test_s3_output_created_by_another_client_is_detected() -> None:
    output = open_output("local", f"{(folder := s3.new_folder())}/out", MemoryStore())
    output.check_absent()
    put(f"{folder}/out-old/part-00000")
    output.check_absent()
    put(f"{folder}/out/part-00000")
    with pytest.raises(OutputExists):
        output.check_absent()
    with pytest.raises(OutputExists):
        open_output("local", f"{folder}/out/part-00000", MemoryStore()).check_absent()


def test_old_output_is_deleted_although_the_server_refuses_bulk_deletes(monkeypatch) -> None:
    from moto.s3.exceptions import MalformedXML  # a slow import
    from moto.s3.responses import S3Response

    def refuse(*arguments):
        raise MalformedXML

    folder = s3.new_folder()
    monkeypatch.setattr(S3Response, "_bucket_response_delete_keys", refuse)
    for word in "old", "new":
        Dataset.from_items([word]).write(folder, format="text", overwrite=True, runner="inline")
    s3.client().invalidate_cache()
    names = [path.rpartition("/")[2] for path in s3.client().find(folder)]
    assert names == ["_SUCCESS", "part-00000"]


def test_missing_bucket_is_reported_and_not_created() -> None:
    folder = s3.new_folder()
    missing = folder.replace("://", "://missing-")
    with pytest.raises(InputMissing, match="no input"):
        found(missing)
    with pytest.raises(JobError, match=r"can't be written to: .*bucket does not exist"):
        open_output("local", f"{missing}/out", MemoryStore()).check_absent()
    assert not s3.client().exists(missing.rpartition("/")[0])


def test_an_output_with_a_wildcard_is_refused() -> None:
    with pytest.raises(JobError, match="has a wildcard"):
        open_output("local", f"{s3.new_folder()}/run[1]", MemoryStore()).check_absent()
