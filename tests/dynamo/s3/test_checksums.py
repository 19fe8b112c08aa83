"""A file keeps the checksum that it came with."""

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


def sums_in(reply):
    return {name: value for name, value in reply.items() if name.startswith("Checksum")}


def kept(s3, bucket, key, **options):
    return sums_in(s3.head_object(Bucket=bucket, Key=key, ChecksumMode="ENABLED", **options))


@pytest.mark.parametrize("gateway", ["plain", "tls"])  # in a header, and in the trailer
def test_it_is_returned_on_request_with_the_whole_file(cluster, bucket, gateway):
    at = {"Bucket": bucket, "Key": "a"}
    expected = {"ChecksumSHA256": sha256(b"text"), "ChecksumType": "FULL_OBJECT"}
    with cluster.client(gateway) as s3:
        assert sums_in(s3.put_object(**at, Body=b"text", ChecksumAlgorithm="SHA256")) == expected
        got = s3.get_object(**at, ChecksumMode="ENABLED")
        assert (sums_in(got), got["Body"].read()) == (expected, b"text")
        assert sums_in(s3.head_object(**at)) == kept(s3, bucket, "a", Range="bytes=0-1") == {}
        attributes = s3.get_object_attributes(**at, ObjectAttributes=["Checksum", "ObjectSize"])
        assert (attributes["Checksum"], attributes["ObjectSize"]) == (expected, 4)
        assert "ETag" not in attributes


def test_a_copy_has_that_of_its_source_or_the_one_that_it_asks_for(s3, bucket):
    s3.put_object(Bucket=bucket, Key="a", Body=b"text", ChecksumAlgorithm="CRC32")
    for options, expected in [
        ({}, {"ChecksumCRC32": crc32(b"text")}),
        ({"MetadataDirective": "REPLACE"}, {"ChecksumCRC32": crc32(b"text")}),
        ({"ChecksumAlgorithm": "SHA256"}, {"ChecksumSHA256": sha256(b"text")}),
    ]:
        reply = s3.copy_object(Bucket=bucket, Key="b", CopySource=f"{bucket}/a", **options)
        expected["ChecksumType"] = "FULL_OBJECT"
        assert sums_in(reply["CopyObjectResult"]) == kept(s3, bucket, "b") == expected
    with refused("NotImplemented"):
        s3.copy_object(Bucket=bucket, Key="b", CopySource=f"{bucket}/a", ChecksumAlgorithm="X")


@pytest.mark.max_cases(slow=2)
@pytest.mark.parametrize("is_sent", [False, True])
@pytest.mark.parametrize("kind", ["COMPOSITE", "FULL_OBJECT"])
def test_that_of_a_multipart_upload_follows_from_its_parts(s3, bucket, kind, is_sent):
    at = {"Bucket": bucket, "Key": "a"}
    begun = s3.create_multipart_upload(**at, ChecksumAlgorithm="CRC32", ChecksumType=kind)
    upload, listed = at | {"UploadId": begun["UploadId"]}, []
    for number, block in enumerate(BLOCKS, 1):
        reply = s3.upload_part(**upload, PartNumber=number, Body=block, ChecksumAlgorithm="CRC32")
        listed.append({"PartNumber": number, "ETag": reply["ETag"], **sums_in(reply)})
    of_parts = b"".join(zlib.crc32(block).to_bytes(4) for block in BLOCKS)
    text = f"{crc32(of_parts)}-2" if kind == "COMPOSITE" else crc32(b"".join(BLOCKS))
    sent = {"ChecksumCRC32": text.partition("-")[0]} if is_sent else {}
    reply = s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": listed}, **sent)
    assert sums_in(reply) == kept(s3, bucket, "a") == {"ChecksumCRC32": text, "ChecksumType": kind}
