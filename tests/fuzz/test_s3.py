"""Fuzz tests of the S3 gateway: each request must be handled or cleanly rejected."""

import hashlib
import io
from contextlib import suppress
from itertools import pairwise

import pytest
from hypothesis import given
from hypothesis import strategies as st

from dynamo import files
from dynamo.errors import RequestError
from dynamo.files.manifest import of_small_file
from dynamo.s3 import bodies, chunked, conditions, documents, messages, routes, signatures
from dynamo.s3.call import Call, Running
from dynamo.s3.errors import S3Error
from dynamo.store import MemoryStore

pytestmark = pytest.mark.slow

NOW = 1_767_225_600
CREDENTIAL = "key/20260101/here/s3/aws4_request"
SIGNER = signatures.Signer(signatures.Claim("key", "scope", "", "", "", ""), "secret")
AUTHORIZATION = f"AWS4-HMAC-SHA256 Credential={CREDENTIAL}, SignedHeaders=host, Signature=0"
PRESIGNED = (
    f"X-Amz-Algorithm=AWS4-HMAC-SHA256&X-Amz-Credential={CREDENTIAL}&X-Amz-Expires=60"
    "&X-Amz-Date=20260101T000000Z&X-Amz-SignedHeaders=host&X-Amz-Signature=0"
)
DATE, UPLOAD = "Thu, 01 Jan 2026 00:00:00 GMT", "0" * 32
DOCUMENTS = (
    "<Delete><Quiet>true</Quiet><Object><Key>a</Key></Object></Delete>",
    "<CompleteMultipartUpload><Part><PartNumber>1</PartNumber>"
    f"<ETag>{'0' * 32}</ETag></Part></CompleteMultipartUpload>",
    '<?xml version="1.0" encoding="utf-7"?><CreateBucketConfiguration/>',
    "<Tagging><TagSet/></Tagging>",
    '<!DOCTYPE Delete [<!ENTITY a "a">]><Delete>&a;</Delete>',
)


@st.composite
def mutated(draw, *texts):
    """Draw one of the strings as bytes, possibly with a few bytes replaced."""
    data = draw(st.sampled_from(texts)).encode()
    at, length = draw(st.integers(0, len(data))), draw(st.integers(0, 3))
    new = draw(st.none() | st.binary(max_size=3) | st.sampled_from([b"9" * 30, b"-", b"%ff"]))
    return data if new is None else data[:at] + new + data[at + length :]


def split_at(data, places):
    return [data[start:stop] for start, stop in pairwise([0, *sorted(places), len(data)])]


def decoded(blocks):
    decoder = chunked.Decoder(None)
    data = b"".join(one for block in blocks for one in decoder.take(block))
    decoder.end()
    return data


def reply_to(run, call, blocks):
    running = Running(run, call)
    for block in blocks:
        running.take(bodies.Arrival(block))
    running.take(bodies.Arrival(b"", is_last=True))
    return running.reply


CUTS = st.lists(st.integers(0, 60), max_size=5)
VALUES = mutated("", "1", "2", "a", "url", "b/a", "bytes=0-1", "REPLACE", DATE, UPLOAD)


@given(st.lists(st.binary(min_size=1, max_size=20), max_size=4), CUTS, st.integers(0, 200))
def test_chunked_body_is_decoded_however_split_and_rejected_if_truncated(chunks, places, end):
    body = b"".join(b"%x\r\n%s\r\n" % (len(chunk), chunk) for chunk in chunks) + b"0\r\n"
    assert decoded(split_at(body + b"\r\n", places)) == b"".join(chunks)
    with suppress(S3Error):
        decoded(split_at(body[:end], places))
        assert end >= len(body)


@given(mutated("4\r\ntext\r\n0\r\nx-amz-checksum-crc32:O4unxw==\r\n\r\n"), CUTS)
def test_mutated_body_is_rejected_or_decodes_to_the_original_bytes(data, places):
    headers = {bodies.TRAILER: "x-amz-checksum-crc32"}
    with suppress(S3Error):
        body = bodies.Body(headers, bodies.UNSIGNED_CHUNKS, SIGNER)
        assert reply_to(documents.receive, body, split_at(data, places)) == b"text"


@given(
    mutated("/b/a%20b"),
    mutated("", PRESIGNED),
    mutated("", AUTHORIZATION),
    mutated("20260101T000000Z", DATE),
)
def test_request_with_a_made_up_signature_is_never_accepted(path, query, authorization, date):
    headers = {b"authorization": authorization, b"date": date, b"host": b"here"}
    headers |= {b"x-amz-content-sha256": b""} if authorization else {}
    headers[b"authorization"] = authorization.replace(b"=host", b"=host;x-amz-content-sha256")
    with suppress(S3Error):
        request = messages.parse("GET", path, query, headers.items())
        signatures.Signer(signatures.claim_of(request, NOW), "secret").check_request(request)
        raise AssertionError("it was accepted")


@given(mutated("bytes=2-4", "bytes=-3", "bytes=2-"), st.integers(0, 10))
def test_parsed_byte_range_lies_within_the_file(text, size_bytes):
    with suppress(S3Error):
        start, stop = conditions.range_of(text.decode("latin-1"), size_bytes)
        assert 0 <= start < stop <= size_bytes


@given(st.text().filter(documents.can_hold))
def test_string_survives_an_xml_round_trip(text):
    assert documents.parse(documents.reply("A", B=text).body, "A").findtext("B") == text


def store_with_upload():
    store, folder = MemoryStore(), f"/b/.s3-uploads/{UPLOAD}/"
    files.write(store, "/b/a", io.BytesIO(b"text"))
    for name, etag, headers in [("upload", "", ((":key", "a"),)), ("00001", "0" * 32, ())]:
        writer = files.Writer(store)
        writer.manifest = of_small_file(b"part")
        writer.describe(etag, headers)
        writer.publish(folder + name)
    return store


@given(st.data())
def test_mutated_s3_request_succeeds_or_is_cleanly_rejected(data):
    for route in data.draw(st.permutations(routes.ROUTES))[:5]:
        method, kind, *needed = route.form.split()
        path = data.draw(mutated({"/": "/", "bucket": "/b", "key": "/b/a"}[kind]))
        optional = [*route.parameters, *route.headers]
        chosen = data.draw(st.lists(st.sampled_from(optional), max_size=3)) if optional else []
        usual = {"uploadId": UPLOAD, "list-type": "2", "x-amz-copy-source": "b/a"}
        values = {name: data.draw(mutated(usual.get(name, ""))) for name in needed}
        values |= {name: data.draw(VALUES) for name in chosen}
        headers = {n: values.pop(n) for n in list(values) if n.startswith(routes.MEANINGFUL)}
        query = b"&".join(name.encode() + b"=" + value for name, value in values.items())
        content = data.draw(mutated(*DOCUMENTS))
        pairs = [(name.encode(), value) for name, value in headers.items()]
        with suppress(S3Error, RequestError):
            request = messages.parse(method, path, query, [*pairs, (b"content-length", b"1")])
            sha256 = hashlib.sha256(content).hexdigest()
            call = Call(request, bodies.Body(request.headers, sha256, SIGNER), store_with_upload())
            assert reply_to(routes.route_of(request).run, call, [content]).status < 400
