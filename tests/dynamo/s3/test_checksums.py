"""Tests that an S3 object keeps the checksum with which it was uploaded."""

import hashlib
import zlib
from base64 import b64encode

import pytest

from tests.dynamo.s3.gateways import MIB, refused

pytestmark = pytest.mark.slow

BLOCKS = [b"x" * (5 * MIB), b"end"]


def crc32(data):
    return b64encode(zlib.crc32(data).to_bytes(4)).decode()


def sha256(data):
    return b64encode(hashlib.sha256(data).digest()).decode()


def checksums_in(reply):
    return {name: value for name, value in reply.items() if name.startswith("Checksum")}


def stored_checksums(s3, bucket, key, **options):
    return checksums_in(s3.head_object(Bucket=bucket, Key=key, ChecksumMode="ENABLED", **options))


# boto3 sends the checksum in a header over HTTP, and in the trailer over HTTPS.
@pytest.mark.max_cases(slow=1)
@pytest.mark.parametrize("gateway", ["plain", "tls"])
def test_checksum_is_returned_only_on_request_and_for_the_whole_object(cluster, bucket, gateway):
    at = {"Bucket": bucket, "Key": "a"}
    expected = {"ChecksumSHA256": sha256(b"text"), "ChecksumType": "FULL_OBJECT"}
    with cluster.client(gateway) as s3:
        assert (
            checksums_in(s3.put_object(**at, Body=b"text", ChecksumAlgorithm="SHA256")) == expected
        )
        got = s3.get_object(**at, ChecksumMode="ENABLED")
        assert (checksums_in(got), got["Body"].read()) == (expected, b"text")
        assert (
            checksums_in(s3.head_object(**at))
            == stored_checksums(s3, bucket, "a", Range="bytes=0-1")
            == {}
        )
        attributes = s3.get_object_attributes(**at, ObjectAttributes=["Checksum", "ObjectSize"])
        assert (attributes["Checksum"], attributes["ObjectSize"]) == (expected, 4)
        assert "ETag" not in attributes


def test_copy_keeps_the_source_checksum_unless_another_is_requested(s3, bucket):
    s3.put_object(Bucket=bucket, Key="a", Body=b"text", ChecksumAlgorithm="CRC32")
    for options, expected in [
        ({}, {"ChecksumCRC32": crc32(b"text")}),
        ({"MetadataDirective": "REPLACE"}, {"ChecksumCRC32": crc32(b"text")}),
        ({"ChecksumAlgorithm": "SHA256"}, {"ChecksumSHA256": sha256(b"text")}),
    ]:
        reply = s3.copy_object(Bucket=bucket, Key="b", CopySource=f"{bucket}/a", **options)
        expected["ChecksumType"] = "FULL_OBJECT"
        assert (
            checksums_in(reply["CopyObjectResult"]) == stored_checksums(s3, bucket, "b") == expected
        )
    with refused("NotImplemented"):
        s3.copy_object(Bucket=bucket, Key="b", CopySource=f"{bucket}/a", ChecksumAlgorithm="X")


@pytest.mark.max_cases(slow=1)
@pytest.mark.parametrize("is_sent", [False, True])
@pytest.mark.parametrize("kind", ["COMPOSITE", "FULL_OBJECT"])
def test_multipart_checksum_is_derived_from_the_parts(s3, bucket, kind, is_sent):
    at = {"Bucket": bucket, "Key": "a"}
    begun = s3.create_multipart_upload(**at, ChecksumAlgorithm="CRC32", ChecksumType=kind)
    upload, listed = at | {"UploadId": begun["UploadId"]}, []
    for number, block in enumerate(BLOCKS, 1):
        reply = s3.upload_part(**upload, PartNumber=number, Body=block, ChecksumAlgorithm="CRC32")
        listed.append({"PartNumber": number, "ETag": reply["ETag"], **checksums_in(reply)})
    of_parts = b"".join(zlib.crc32(block).to_bytes(4) for block in BLOCKS)
    text = f"{crc32(of_parts)}-2" if kind == "COMPOSITE" else crc32(b"".join(BLOCKS))
    sent = {"ChecksumCRC32": text.partition("-")[0]} if is_sent else {}
    reply = s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": listed}, **sent)
    assert (
        checksums_in(reply)
        == stored_checksums(s3, bucket, "a")
        == {"ChecksumCRC32": text, "ChecksumType": kind}
    )
