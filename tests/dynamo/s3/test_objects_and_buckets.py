"""Tests for how the gateway maps objects and buckets to files, and where it differs from S3."""

import hashlib
import io
import random
import zlib
from base64 import b64encode
from concurrent.futures import ThreadPoolExecutor

import fsspec.config
import pytest
import urllib3
from botocore.exceptions import ClientError
from click.testing import CliRunner

from dynamo import files
from dynamo.cli.dynamo import main
from dynamo.files.catalog import moves, trash
from dynamo.s3 import buckets, checksums
from dynamo.store import MemoryStore
from mapreduce import Dataset
from mapreduce.data.outputs import open_output
from tests.dynamo.s3.gateways import MIB, keys_in, read, refused

pytestmark = pytest.mark.slow

LARGE = random.Random(1).randbytes(21 * MIB)
DESCRIBED = {"ContentType": "text/csv", "CacheControl": "no-cache", "Metadata": {"by": "a  b"}}


def description(s3, bucket, key):
    head = s3.head_object(Bucket=bucket, Key=key)
    return {name: head[name] for name in DESCRIBED}


def begin(s3, bucket, key, **options):
    where = {"Bucket": bucket, "Key": key}
    return where | {"UploadId": s3.create_multipart_upload(**where, **options)["UploadId"]}


def complete(s3, upload, etags, **options):
    listed = [{"PartNumber": number, "ETag": etag} for number, etag in enumerate(etags, 1)]
    return s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": listed}, **options)


def chunks(store, path):
    return files.stat(store, path).chunk_keys


@pytest.mark.long
def test_top_level_folder_is_a_bucket_that_survives_deleting_its_last_key(s3, store):
    files.write(store, "/Of_a_job/out/part", io.BytesIO(b"x" * 1000))
    assert "Of_a_job" in [one["Name"] for one in s3.list_buckets()["Buckets"]]
    (listed,) = s3.list_objects_v2(Bucket="Of_a_job")["Contents"]
    assert listed["ETag"] == s3.head_object(Bucket="Of_a_job", Key="out/part")["ETag"]
    # The suffix stops clients from treating the ETag as an MD5 hash.
    assert listed["ETag"].endswith('-1"')
    s3.delete_object(Bucket="Of_a_job", Key="out/part")
    begin(s3, "Of_a_job", "unfinished")
    s3.delete_bucket(Bucket="Of_a_job")
    assert list(store.list("/Of_a_job/")) == []


def test_object_metadata_survives_a_move_in_the_store(s3, store, bucket):
    s3.put_object(Bucket=bucket, Key="a", Body=b"text", **DESCRIBED)
    moves.move(store, {f"/{bucket}/b": f"/{bucket}/a"})
    assert description(s3, bucket, "b") == DESCRIBED
    got = s3.get_object(Bucket=bucket, Key="b", ResponseContentType="text/plain")
    assert (got["ContentType"], got["Body"].read()) == ("text/plain", b"text")


@pytest.mark.max_cases(slow=2)
@pytest.mark.parametrize(
    "key", ["a//b", "/a", "./a", "a/../b", "file/a", "folder", "a/.s3-folder", ".s3-uploads/a"]
)
def test_object_key_that_is_not_a_valid_path_is_refused_and_never_found(s3, bucket, key):
    for other in ("file", "folder/a"):
        s3.put_object(Bucket=bucket, Key=other)
    with refused("InvalidArgument"):
        s3.put_object(Bucket=bucket, Key=key)
    with refused("NoSuchKey"):
        read(s3, bucket, key)
    s3.delete_object(Bucket=bucket, Key=key)
    assert keys_in(s3, bucket) == ["file", "folder/a"]


def test_folder_marker_must_be_empty(s3, bucket):
    s3.put_object(Bucket=bucket, Key="a/")
    with refused("InvalidArgument"):
        s3.put_object(Bucket=bucket, Key="b/", Body=b"text")
    assert (keys_in(s3, bucket), read(s3, bucket, "a/")) == (["a/"], b"")


@pytest.mark.max_cases(slow=3)
@pytest.mark.parametrize(
    ("call", "options"),
    [
        ("put_object", {"IfNoneMatch": "etag"}),
        ("put_object", {"ACL": "public-read"}),
        ("put_object", {"ServerSideEncryption": "AES256"}),
        ("put_object", {"Tagging": "a=b"}),
        ("put_object", {"StorageClass": "GLACIER"}),
        ("put_object", {"WriteOffsetBytes": 4}),
        ("put_object_acl", {"ACL": "private"}),
        ("put_object_tagging", {"Tagging": {"TagSet": [{"Key": "a", "Value": "b"}]}}),
        ("delete_object", {"IfMatch": "etag"}),
        ("delete_object", {"VersionId": "1"}),
        ("get_object", {"PartNumber": 1}),
        ("get_object", {"Range": "bytes=0-0,2-3"}),
        ("get_object_acl", {}),
    ],
    ids=str,
)
def test_unsupported_s3_options_are_refused_not_ignored(s3, bucket, call, options):
    s3.put_object(Bucket=bucket, Key="a", Body=b"text")
    with refused("NotImplemented"):
        getattr(s3, call)(Bucket=bucket, Key="a", **options)
    assert read(s3, bucket, "a") == b"text"


def test_tags_and_bucket_settings_are_reported_as_empty(s3, bucket):
    at = {"Bucket": bucket, "Key": "a"}
    for call in (s3.get_object_tagging, s3.delete_object_tagging, s3.list_object_annotations):
        with refused("NoSuchKey"):
            call(**at)
    s3.put_object(**at, Body=b"text")
    s3.put_object_tagging(**at, Tagging={"TagSet": []})
    s3.delete_object_tagging(**at)
    s3.delete_bucket_tagging(Bucket=bucket)
    assert s3.get_object_tagging(**at)["TagSet"] == []
    assert not s3.list_object_annotations(**at).get("Annotations")
    assert read(s3, bucket, "a") == b"text"
    for call, code in [
        (s3.get_bucket_tagging, "NoSuchTagSet"),
        (s3.get_bucket_cors, "NoSuchCORSConfiguration"),
        (s3.get_bucket_lifecycle_configuration, "NoSuchLifecycleConfiguration"),
        (s3.get_object_lock_configuration, "ObjectLockConfigurationNotFoundError"),
    ]:
        with refused(code):
            call(Bucket=bucket)
        with refused("NoSuchBucket"):
            call(Bucket="missing")


def test_each_object_has_a_single_version_with_id_null(s3, bucket):
    for key in ("a b", "c/d", "c/e", "é"):
        s3.put_object(Bucket=bucket, Key=key, Body=b"text")
    pages = s3.get_paginator("list_object_versions").paginate(
        Bucket=bucket, Delimiter="/", PaginationConfig={"PageSize": 1}
    )
    found = pages.build_full_result()
    versions = [(one["Key"], one["VersionId"], one["IsLatest"]) for one in found["Versions"]]
    assert versions == [("a b", "null", True), ("é", "null", True)]
    assert found["CommonPrefixes"] == [{"Prefix": "c/"}]
    assert read(s3, bucket, "é", VersionId="null") == b"text"
    s3.delete_object(Bucket=bucket, Key="é", VersionId="null")
    named = [{"Key": "a b", "VersionId": "null"}]
    assert s3.delete_objects(Bucket=bucket, Delete={"Objects": named})["Deleted"] == named
    assert keys_in(s3, bucket) == ["c/d", "c/e"]


def test_headers_that_request_default_behaviour_are_accepted(s3, bucket):
    usual = {"Tagging": "", "RequestPayer": "requester", "ObjectLockLegalHoldStatus": "OFF"}
    s3.put_object(Bucket=bucket, Key="a", Body=b"text", BucketKeyEnabled=False, **usual)
    s3.copy_object(Bucket=bucket, Key="b", CopySource=f"{bucket}/a", AnnotationDirective="EXCLUDE")
    s3.delete_object(Bucket=bucket, Key="a", BypassGovernanceRetention=True)
    assert (keys_in(s3, bucket), read(s3, bucket, "b")) == (["b"], b"text")


def test_bucket_existence_check_lists_once_and_notices_deletion(monkeypatch):
    store, listings = MemoryStore(), []
    listed = store._list
    monkeypatch.setattr(store, "_list", lambda *what: listings.append(what) or listed(*what))
    store.multi_put({"/b/1": b"", "/b/2": b""})
    assert [buckets.exists(store, "b") for _ in range(3)] == [True] * 3
    assert len(listings) == 1
    store.delete("/b/1")
    assert buckets.exists(store, "b")
    store.delete("/b/2")
    assert not buckets.exists(store, "b")


def test_unsupported_bucket_calls_return_not_implemented(s3, bucket):
    for call in (s3.delete_bucket_policy, s3.get_bucket_acl):
        with refused("NotImplemented"):
            call(Bucket=bucket)
    with refused("NotImplemented"):
        s3.delete_objects(Bucket=bucket, Delete={"Objects": [{"Key": "a", "ETag": "e"}]})
    s3.head_bucket(Bucket=bucket)


def test_multipart_upload_spans_gateways_and_completes_without_copying(cluster, s3, store, bucket):
    upload, blocks = begin(s3, bucket, "a", **DESCRIBED), [LARGE[: 5 * MIB], b"end"]
    with cluster.client("tls") as other:
        etags = [
            client.upload_part(**upload, PartNumber=number, Body=block)["ETag"]
            for number, (client, block) in enumerate(zip((other, s3), blocks), 1)
        ]
        assert [one["Size"] for one in other.list_parts(**upload)["Parts"]] == [5 * MIB, 3]
        assert (keys_in(s3, bucket), len(s3.list_multipart_uploads(Bucket=bucket)["Uploads"])) == (
            [],
            1,
        )
        of_part = chunks(store, f"/{bucket}/.s3-uploads/{upload['UploadId']}/00001")
        etag = complete(other, upload, etags)["ETag"]
    digests = b"".join(hashlib.md5(block).digest() for block in blocks)
    assert etag == f'"{hashlib.md5(digests).hexdigest()}-2"'
    # A client repeats the call like this after a lost reply.
    assert complete(s3, upload, etags)["ETag"] == etag
    assert (read(s3, bucket, "a"), description(s3, bucket, "a")) == (b"".join(blocks), DESCRIBED)
    assert chunks(store, f"/{bucket}/a") == of_part
    assert list(store.list(f"/{bucket}/.s3-uploads/")) == []


def test_copies_share_chunks_and_rewrite_only_partly_copied_extents(s3, store, bucket):
    s3.put_object(Bucket=bucket, Key="a", Body=LARGE)
    source, original = {"Bucket": bucket, "Key": "a"}, chunks(store, f"/{bucket}/a")
    s3.copy_object(Bucket=bucket, Key="whole", CopySource=source)
    s3.copy(source, bucket, "in-parts")
    assert chunks(store, f"/{bucket}/whole") == chunks(store, f"/{bucket}/in-parts") == original
    upload = begin(s3, bucket, "cut")
    copied = [
        s3.upload_part_copy(**upload, PartNumber=n, CopySource=source, CopySourceRange=f"bytes={r}")
        for n, r in enumerate([f"{15 * MIB}-{len(LARGE) - 1}", "7-9"], 1)
    ]
    s3.delete_object(**source)
    complete(s3, upload, [one["CopyPartResult"]["ETag"] for one in copied])
    assert read(s3, bucket, "cut") == LARGE[15 * MIB :] + LARGE[7:10]
    assert original[-1] in chunks(store, f"/{bucket}/cut")
    assert read(s3, bucket, "in-parts") == LARGE


def test_multipart_completion_refuses_a_wrong_checksum_or_size(s3, bucket):
    upload = begin(s3, bucket, "a", ChecksumAlgorithm="CRC32", ChecksumType="FULL_OBJECT")
    etags = [s3.upload_part(**upload, PartNumber=1, Body=b"text")["ETag"]]
    with refused("BadDigest"):
        complete(s3, upload, etags, ChecksumCRC32="AAAAAA==")
    with refused("InvalidRequest"):
        complete(s3, upload, etags, MpuObjectSize=5)
    assert keys_in(s3, bucket) == []
    complete(s3, upload, etags, ChecksumCRC32=b64encode(zlib.crc32(b"text").to_bytes(4)).decode())


def test_uploads_and_parts_are_listed_in_pages(s3, bucket):
    uploads = [begin(s3, bucket, key) for key in ("a", "a", "b/c", "b/d", "é")]
    paged = {"PaginationConfig": {"PageSize": 1}}
    pages = s3.get_paginator("list_multipart_uploads").paginate(
        Bucket=bucket, Delimiter="/", **paged
    )
    found = pages.build_full_result()
    assert [one["UploadId"] for one in found["Uploads"]] == [
        uploads[n]["UploadId"] for n in (0, 1, 4)
    ]
    assert found["CommonPrefixes"] == [{"Prefix": "b/"}]
    for number in (10_000, 2, 10):
        s3.upload_part(**uploads[0], PartNumber=number, Body=b"")
    parts = s3.get_paginator("list_parts").paginate(**uploads[0], **paged).build_full_result()
    assert [one["PartNumber"] for one in parts["Parts"]] == [2, 10, 10_000]
    with refused("NoSuchUpload"):
        s3.list_parts(**uploads[0] | {"Key": "b/c"})


def test_corrupt_chunk_fails_the_download_instead_of_truncating_it(s3, store, bucket):
    s3.put_object(Bucket=bucket, Key="a", Body=LARGE[: 3 * MIB])
    store.put(chunks(store, f"/{bucket}/a")[-1], b"other bytes")
    with pytest.raises(Exception, match="IncompleteRead"):
        read(s3, bucket, "a")
    with refused("InternalError"):
        read(s3, bucket, "a", Range="bytes=-1")


@pytest.mark.parametrize(
    ("name", "value"),
    [("crc32", "cbf43926"), ("crc32c", "e3069283"), ("crc64nvme", "ae8b14860a799888")],
)
def test_each_crc_algorithm_gives_its_standard_check_value(name, value):
    expected = b64encode(bytes.fromhex(value)).decode()
    assert checksums.compute(checksums.PREFIX + name, [b"1234", b"", b"56789"]) == expected


@pytest.mark.max_cases(slow=1)
@pytest.mark.parametrize("is_hidden", [False, True])
def test_hide_s3_option_hides_folder_markers_and_pending_uploads(
    cluster, s3, store, bucket, tmp_path, is_hidden
):
    def dynamo(*arguments):
        options = ["--config", cluster.config.path, *["--hide-s3"] * is_hidden]
        result = CliRunner().invoke(main, list(map(str, [*arguments, *options])))
        assert result.exit_code == 0, result.output
        return result

    shown = ["a/.s3-uploads/b", "c"]
    for key in ("a/", "empty/", *shown):
        s3.put_object(Bucket=bucket, Key=key)
    record = f".s3-uploads/{begin(s3, bucket, 'd')['UploadId']}/upload"
    own = [".s3-folder", record, "a/.s3-folder", "empty/.s3-folder"]
    expected = sorted(shown + own * (not is_hidden))
    assert dynamo("ls", f"/{bucket}/").stdout.split() == [f"/{bucket}/{one}" for one in expected]
    page = dynamo("ls", f"/{bucket}/", "--limit", 1)
    assert (page.stdout, "--hide-s3" in page.stderr) == (f"/{bucket}/{expected[0]}\n", is_hidden)
    dynamo("get", "-r", f"/{bucket}", "-o", tmp_path)
    got = (str(one.relative_to(tmp_path)) for one in tmp_path.rglob("*") if one.is_file())
    assert sorted(got) == expected
    dynamo("cp", "-r", f"/{bucket}", f"/{bucket}-copy")
    assert list(store.list(f"/{bucket}-copy/")) == [f"/{bucket}-copy/{one}" for one in expected]


def test_folder_markers_skip_the_trash_and_do_not_block_job_output(s3, store, bucket):
    open_output("store", f"/{bucket}", store).check_absent()
    for key in "a/", "a/b", "a/":
        s3.put_object(Bucket=bucket, Key=key)
    for key in "a/b", "a/":
        s3.delete_object(Bucket=bucket, Key=key)
    assert list(trash.versions(store, f"/{bucket}")) == [f"/{bucket}/a/b"]


def test_form_uploads_and_cors_preflights_are_not_implemented(s3, bucket):
    url = s3.generate_presigned_post(bucket, "a")["url"]
    form = {"content-type": "multipart/form-data; boundary=x"}
    for method, headers in ("POST", form), ("OPTIONS", {}):
        assert urllib3.request(method, url, headers=headers, body=b"").status == 501


@pytest.mark.long
def test_job_can_replace_its_output_through_the_gateway(cluster, s3, bucket, monkeypatch):
    options = {"key": cluster.ann[0], "secret": cluster.ann[1], "endpoint_url": cluster.url()}
    monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "true")
    monkeypatch.setitem(fsspec.config.conf, "s3", options | {"config_kwargs": {"proxies": {}}})
    for word in "old", "new":
        Dataset.from_items([word]).write(f"s3://{bucket}/out", overwrite=True, runner="inline")
    assert keys_in(s3, bucket) == ["out/_SUCCESS", "out/part-00000"]
    assert read(s3, bucket, "out/part-00000") == b"new\n"


def test_folder_of_a_dead_commit_can_be_listed_once_its_marker_is_deleted(s3, store, bucket):
    for name in ("_PUBLISHING", "part-00000"):
        files.write(store, f"/{bucket}/out/{name}", io.BytesIO())
    with pytest.raises(ClientError, match="first delete the object _PUBLISHING"):
        keys_in(s3, bucket)
    s3.delete_object(Bucket=bucket, Key="out/_PUBLISHING")
    assert keys_in(s3, bucket) == ["out/part-00000"]


def test_gateway_refuses_to_list_partly_published_output_by_default(cluster, s3, store, bucket):
    for name in ("_PUBLISHING", "part-00000"):
        files.write(store, f"/{bucket}/out/{name}", io.BytesIO())
    with cluster.client("tls") as lenient, ThreadPoolExecutor(1) as thread:
        listed = thread.submit(keys_in, lenient, bucket)
        with pytest.raises(ClientError, match=r"ServiceUnavailable.* is publishing its output"):
            s3.list_objects_v2(Bucket=bucket, Prefix="out/")
        assert listed.result() == ["out/_PUBLISHING", "out/part-00000"]
