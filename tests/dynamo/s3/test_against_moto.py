"""Random sequences of calls get the same replies from the gateway as from moto."""

import random
from contextlib import closing, suppress

import pytest
from botocore.exceptions import ClientError
from moto.moto_server.threaded_moto_server import ThreadedMotoServer

from tests.dynamo.s3.gateways import boto

pytestmark = pytest.mark.slow

KEYS = ["a", "a b", "a+b", "a-", "b/", "b/-c", "b/c", "b/d/e", "b/d/é", "c%2F&<", "a/b", "a//b"]
COMPARED = {
    *("Body", "ContentLength", "ContentRange", "ContentType", "ETag", "Metadata", "Size", "Key"),
    *("Contents", "CommonPrefixes", "Prefix", "Deleted", "CopyObjectResult", "Parts", "PartNumber"),
    "Uploads",
}


@pytest.fixture(scope="module")
def moto():
    server = ThreadedMotoServer("127.0.0.1", 0, verbose=False)
    server.start()
    url = "http://{}:{}".format(*server.get_host_and_port())
    with closing(boto(url, "dummy", "dummy")) as client:
        yield client
    server.stop()
    server._server.server_close()


def compared_fields(reply):
    if isinstance(reply, dict):
        return {
            name: compared_fields(one)
            for name, one in reply.items()
            if name in COMPARED and one != ""
        }
    if isinstance(reply, list):
        return list(map(compared_fields, reply))
    return reply.read() if hasattr(reply, "read") else reply


def outcome(call, s3):
    try:
        return compared_fields(call(s3))
    except ClientError as error:
        return error.response["Error"]["Code"]


def random_call(chance, bucket, moto):
    """Return a random S3 call as (description, key, function that takes a client)."""
    pick = chance.choice
    key, source, data = pick(KEYS), pick(KEYS), chance.randbytes(pick([1, 9, 600]))
    at = {"Bucket": pick([bucket] * 20 + ["missing"]), "Key": key}
    described = pick([{}, {"ContentType": "text/csv", "Metadata": {"by": pick("xy")}}])
    span = pick([{}, *({"Range": f"bytes={one}"} for one in ("0-0", "3-", "-4", "5-700", "600-"))])
    condition, is_same = pick(["IfMatch", "IfNoneMatch"]), pick([True, False])
    listing = {"Prefix": pick(["", "a", "b/", "b/d"]), "Delimiter": pick(["", "/", "/", "-"])}
    listing |= {"Bucket": at["Bucket"], "PaginationConfig": {"PageSize": pick([2, 1000, 1000])}}
    version, ending = pick(["list_objects", "list_objects_v2"]), pick(["right", "wrong", "abort"])
    copied = {"CopySource": {"Bucket": bucket, "Key": source}}
    copied |= {"MetadataDirective": "REPLACE", **described} if described else {}

    def get_if(s3):
        etag = s3.head_object(**at)["ETag"] if is_same else '"other"'
        return s3.get_object(**at, **{condition: etag})

    def in_parts(s3):
        upload = at | {"UploadId": s3.create_multipart_upload(**at, **described)["UploadId"]}
        etag = s3.upload_part(**upload, PartNumber=3, Body=data)["ETag"]
        replies = [s3.list_parts(**upload), s3.list_multipart_uploads(Bucket=bucket)]
        parts = {"Parts": [{"PartNumber": 3 if ending == "right" else 2, "ETag": etag}]}
        if ending != "abort":
            finish = lambda s3: s3.complete_multipart_upload(**upload, MultipartUpload=parts)  # noqa: E731
            replies.append(outcome(finish, s3))
        return replies if ending == "right" else [*replies, s3.abort_multipart_upload(**upload)]

    def copy(s3):
        with suppress(ClientError):
            if "-" in s3.head_object(**copied["CopySource"])["ETag"]:
                return "moto reads the bytes for a new ETag, and we keep that of the source"
        return s3.copy_object(**at, **copied)

    def list_all(s3):
        """List all objects.

        Use a single page for moto, because its ListObjects v1 repeats common prefixes on each page.
        """
        options = listing | ({"PaginationConfig": {}} if s3 is moto else {})
        return s3.get_paginator(version).paginate(**options).build_full_result()

    def delete_many(s3):
        objects = [{"Key": one} for one in sorted({key, source})]
        return s3.delete_objects(Bucket=at["Bucket"], Delete={"Objects": objects})

    calls = {
        "put": lambda s3: s3.put_object(**at, Body=b"" if key == "b/" else data, **described),
        "get": lambda s3: s3.get_object(**at, **span),
        "get if": get_if,
        "head": lambda s3: s3.head_object(**at),
        "copy": copy,
        "delete": lambda s3: s3.delete_object(**at),
        "delete many": delete_many,
        "list": list_all,
        "in parts": in_parts,
    }
    name = pick([*calls, "put", "put", "list"])
    return f"{name} {at} {source} {span} {version} {listing}", key, calls[name]


@pytest.mark.long
@pytest.mark.parametrize("seed", [11, 13])
def test_gateway_replies_match_moto_for_random_calls(s3, moto, bucket, seed):
    moto.create_bucket(Bucket=bucket)
    chance = random.Random(seed)
    for _ in range(150):
        name, key, call = random_call(chance, bucket, moto)
        ours = outcome(call, s3)
        # The gateway refuses some key names; see docs/reference/s3-calls.md.
        if ours == "InvalidArgument":
            assert key in ("a", "a/b", "a//b", "b/"), name
        else:
            assert ours == outcome(call, moto), name
    assert outcome(lambda one: one.delete_bucket(Bucket=bucket), s3) == "BucketNotEmpty"
