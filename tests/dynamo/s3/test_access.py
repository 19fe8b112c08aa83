"""Tests for S3 authentication and authorization, and that invalid requests store nothing."""

import hashlib
import io
import json
import signal
import subprocess
import sys
from contextlib import closing
from urllib.request import ProxyHandler, build_opener

import pytest

from dynamo import files, release, users
from dynamo.config import load
from dynamo.errors import ConfigError
from dynamo.files.catalog import folders
from dynamo.s3.metrics import METRICS
from tests.dynamo.s3.gateways import MIB, Gateways, boto, code_of, keys_in, one_node, read, refused
from tests.support.running import running
from tests.support.waiting import DEADLINE_S, wait_until

pytestmark = pytest.mark.slow

DATA = b"x" * (2 * MIB)
TEXT_CRC32 = "O4unxw=="


def test_gateway_accepts_only_correctly_signed_requests(cluster, bucket):
    access_key, secret = cluster.ann
    for keys, code in [
        ((access_key, secret[::-1]), "SignatureDoesNotMatch"),
        (("anyone", "anyone"), "InvalidAccessKeyId"),
    ]:
        with cluster.client(credentials=keys) as s3, refused(code):
            s3.put_object(Bucket=bucket, Key="a", Body=io.BytesIO(DATA))
    assert cluster.send("GET", f"/{bucket}")[0] == 403
    headers, *_ = cluster.signed("PUT", f"/{bucket}/a")
    assert cluster.send("PUT", f"/{bucket}/b", headers)[0] == 403
    assert cluster.send("PUT", f"/{bucket}/a", headers | {"x-amz-meta-a": "b"})[0] == 403
    old = headers | {"X-Amz-Date": "20200101T000000Z"}
    assert b"RequestTimeTooSkewed" in cluster.send("PUT", f"/{bucket}/a", old)[1]
    assert cluster.send("PUT", f"/{bucket}/a", headers | {"a": "a" * 20_000})[0] == 400
    assert cluster.send("PUT", f"/{bucket}/a", headers)[0] == 200


def test_s3_credentials_are_stable_and_the_secret_is_not_stored(cluster, store):
    assert cluster.credentials("ann") == cluster.ann
    assert cluster.ann[1].encode() not in store.get(users.KEY).value
    assert "ann (S3)" in cluster.command("keys", "list")
    assert f"export AWS_ENDPOINT_URL={cluster.url()}\n" in cluster.command("keys", "s3", "ann")
    assert "unset AWS_SESSION_TOKEN" in cluster.command("keys", "s3", "ann").splitlines()


def test_reader_role_is_read_only_and_loses_access_when_revoked(cluster, s3, bucket):
    s3.put_object(Bucket=bucket, Key="a", Body=b"text")
    with cluster.client(credentials=cluster.add("rita", "reader")) as rita:
        assert read(rita, bucket, "a") == b"text"
        for call in (rita.put_object, rita.delete_object, rita.create_multipart_upload):
            assert code_of(call, Bucket=bucket, Key="a") == "AccessDenied"
        cluster.command("keys", "revoke", "rita")
        wait_until(lambda: code_of(rita.list_buckets) == "InvalidAccessKeyId", "the refusal")


def test_folder_rule_applies_to_every_s3_write_call(cluster, s3, store, bucket):
    at, source = {"Bucket": bucket, "Key": "a"}, {"CopySource": f"{bucket}/a"}
    s3.put_object(**at, Body=DATA)
    upload = at | {"UploadId": s3.create_multipart_upload(**at)["UploadId"]}
    etag = s3.upload_part(**upload, PartNumber=1, Body=DATA)["ETag"]
    parts = {"MultipartUpload": {"Parts": [{"PartNumber": 1, "ETag": etag}]}}
    folders.change(store, f"/{bucket}", lambda _: folders.Rule(owner="ann"))
    with cluster.client(credentials=cluster.add("bo")) as bo:
        wait_until(lambda: code_of(bo.put_object, Bucket=bucket, Key="b"), "the rule")
        for call, options in [
            (bo.put_object, at | {"Body": io.BytesIO(DATA)}),
            (bo.copy_object, at | source | {"Key": "c"}),
            (bo.delete_object, at),
            (bo.create_multipart_upload, at),
            (bo.upload_part, upload | {"PartNumber": 1}),
            (bo.upload_part_copy, upload | source | {"PartNumber": 1}),
            (bo.complete_multipart_upload, upload | parts),
            (bo.abort_multipart_upload, upload),
        ]:
            assert code_of(call, **options) == "AccessDenied", call
        reply = bo.delete_objects(Bucket=bucket, Delete={"Objects": [{"Key": "a"}]})
        assert [one["Code"] for one in reply["Errors"]] == ["AccessDenied"]
        s3.complete_multipart_upload(**upload, **parts)
        assert read(bo, bucket, "a") == DATA
    assert s3.list_objects(Bucket=bucket)["Contents"][0]["Owner"]["ID"] == "ann"
    folders.change(store, f"/{bucket}", lambda _: folders.Rule(owner="ann", quota_bytes=0))
    wait_until(lambda: code_of(s3.put_object, **at) == "QuotaExceeded", "the quota")
    s3.delete_object(**at)


@pytest.mark.parametrize("in_batch", [False, True])
def test_bucket_at_its_quota_outlives_its_last_object(s3, store, in_batch):
    bucket = f"full-{in_batch}".lower()
    files.write(store, f"/{bucket}/a", io.BytesIO(b"text"))  # such a bucket has no marker
    folders.change(store, f"/{bucket}", lambda _: folders.Rule(quota_bytes=0))
    wait_until(lambda: code_of(s3.put_object, Bucket=bucket, Key="a") == "QuotaExceeded", "quota")
    if in_batch:
        s3.delete_objects(Bucket=bucket, Delete={"Objects": [{"Key": "a"}]})
    else:
        s3.delete_object(Bucket=bucket, Key="a")
    assert s3.list_objects_v2(Bucket=bucket)["KeyCount"] == 0
    assert code_of(s3.put_object, Bucket=bucket, Key="folder/") == "QuotaExceeded"


def test_presigned_url_allows_only_the_signed_request_until_it_expires(cluster, s3, bucket):
    def target(call, expires_s=600):
        url = s3.generate_presigned_url(call, {"Bucket": bucket, "Key": "a b+é"}, expires_s)
        return url.removeprefix(cluster.url())

    assert cluster.send("PUT", target("put_object"), body=b"text")[0] == 200
    assert cluster.send("GET", target("get_object")) == (200, b"text")
    assert cluster.send("DELETE", target("get_object"))[0] == 403
    assert cluster.send("GET", target("get_object").replace("Expires=600", "Expires=601"))[0] == 403
    assert cluster.send("GET", target("get_object", 0))[0] == 403


@pytest.mark.max_cases(slow=2)
@pytest.mark.parametrize(
    "wrong",
    [
        {"ContentMD5": "A" * 22 + "=="},
        {"ChecksumCRC32": "AAAAAA=="},
        {"ChecksumCRC64NVME": "A" * 11 + "="},
        {"ChecksumSHA256": "A" * 43 + "="},
    ],
    ids=min,
)
def test_upload_with_a_wrong_checksum_stores_nothing(s3, store, bucket, wrong):
    before = set(store.list("file:"))
    with refused("BadDigest"):
        s3.put_object(Bucket=bucket, Key="a", Body=DATA * 3, **wrong)
    assert (keys_in(s3, bucket), set(store.list("file:")) - before) == ([], set())


def test_body_must_match_the_signed_hash(cluster, s3, bucket):
    headers, *_ = cluster.signed("PUT", f"/{bucket}/a", hashlib.sha256(b"text").hexdigest())
    assert b"XAmzContentSHA256Mismatch" in cluster.send("PUT", f"/{bucket}/a", headers, b"next")[1]
    assert keys_in(s3, bucket) == []


def test_disconnected_upload_leaves_no_chunks(cluster, s3, store, bucket):
    before = set(store.list("file:"))
    headers, *_ = cluster.signed("PUT", f"/{bucket}/a")
    with cluster.connection() as connection:
        connection.request("PUT", f"/{bucket}/a", DATA * 4, headers | {"Content-Length": 9 * MIB})
        wait_until(lambda: set(store.list("file:")) - before, "the first chunks")
    wait_until(lambda: not set(store.list("file:")) - before, "their delete")
    assert keys_in(s3, bucket) == []


def test_gateway_stops_on_sigterm_despite_stalled_clients(cluster, s3, store, bucket):
    s3.put_object(Bucket=bucket, Key="large", Body=DATA * 16)
    before, gateway = set(store.list("file:")), cluster.process("s3-plain")
    with cluster.connection() as up, cluster.connection() as down:
        down.request("GET", f"/{bucket}/large", None, cluster.signed("GET", f"/{bucket}/large")[0])
        headers = cluster.signed("PUT", f"/{bucket}/a")[0] | {"Content-Length": 9 * MIB}
        up.request("PUT", f"/{bucket}/a", DATA * 4, headers)
        wait_until(lambda: set(store.list("file:")) - before, "the first chunks")
        gateway.signal(signal.SIGTERM)
        wait_until(lambda: not gateway.alive, "the end of the gateway")
    assert files.paths_under(store, f"/{bucket}/a") == []


def in_signed_chunks(cluster, target, crc32):
    """Return the headers and body of a chunked upload in the style of AWS's Java clients.

    The signatures are computed by botocore.
    """
    announced = {"x-amz-decoded-content-length": "4", "x-amz-trailer": "x-amz-checksum-crc32"}
    payload = "STREAMING-AWS4-HMAC-SHA256-PAYLOAD-TRAILER"
    announced["content-encoding"] = "aws-chunked"
    headers, signer, request = cluster.signed("PUT", target, payload, announced)
    signatures = [headers["Authorization"][-64:]]

    def sign(kind, *texts):
        lines = [
            f"AWS4-HMAC-SHA256-{kind}",
            headers["X-Amz-Date"],
            signer.credential_scope(request),
        ]
        lines += [signatures[-1], *(hashlib.sha256(text.encode()).hexdigest() for text in texts)]
        signatures.append(signer.signature("\n".join(lines), request))
        return signatures[-1]

    lines = []
    for chunk in ("tex", "t", ""):
        lines += [f"{len(chunk):x};chunk-signature={sign('PAYLOAD', '', chunk)}", chunk]
    trailer = lines[-1] = f"x-amz-checksum-crc32:{crc32}"
    lines += ["x-amz-trailer-signature:" + sign("TRAILER", f"{trailer}\n"), "", ""]
    return headers, "\r\n".join(lines).encode()


def test_signed_chunks_and_their_trailer_are_checked(cluster, s3, bucket):
    target = f"/{bucket}/a"
    headers, body = in_signed_chunks(cluster, target, TEXT_CRC32)
    for changed, code in [
        (body.replace(b"\ntex\r", b"\nnex\r"), b"SignatureDoesNotMatch"),
        (body.replace(TEXT_CRC32.encode(), b"AAAAAA=="), b"SignatureDoesNotMatch"),
        (body[: body.index(b"x-amz-checksum")], b"IncompleteBody"),
        (body[: body.index(b"\n0;") + 1], b"IncompleteBody"),
    ]:
        assert code in cluster.send("PUT", target, headers, changed)[1]
    assert (
        b"BadDigest"
        in cluster.send("PUT", target, *in_signed_chunks(cluster, target, "AAAAAA=="))[1]
    )
    assert keys_in(s3, bucket) == []
    assert cluster.send("PUT", target, headers, body)[0] == 200
    assert read(s3, bucket, "a") == b"text"
    assert "ContentEncoding" not in s3.head_object(Bucket=bucket, Key="a")


def test_status_and_metrics_include_the_gateways(cluster, bucket):
    rows = [row for row in json.loads(cluster.command("status", "--json")) if row["kind"] == "s3"]
    assert [(row["name"], row["state"]) for row in rows] == [("plain", "up"), ("tls", "up")]
    assert {row["version"] for row in rows} == {release.VERSION}
    url = f"http://{cluster.config.gateway('plain').metrics}/metrics"
    with build_opener(ProxyHandler({})).open(url) as reply:
        text = reply.read().decode()
    assert 'dynamo_s3_requests_total{call="CreateBucket",status="200"}' in text
    assert all(metric.name in text for metric in METRICS)


@pytest.mark.long
def test_server_key_rotation_revokes_all_s3_credentials(tmp_path):
    with running(one_node(tmp_path, "keys = keys")):
        cluster = Gateways(load(tmp_path / "cluster.ini"))
        cluster.credentials("charts", "--bucket", "reports")
        said = cluster.command("keys", "rotate", "--now")
        assert "ann: S3 credentials revoked" in said
        assert "`mapreduce keys s3 charts --bucket=reports --role reader`" in said
        with cluster.store() as store:
            assert [bool(one.revoked_at) for one in users.everyone(store)] == [False, True, True]
        with closing(boto(cluster.url(), *cluster.ann)) as s3:
            assert code_of(s3.list_buckets) == "InvalidAccessKeyId"
        with closing(boto(cluster.url(), *cluster.credentials("ann"))) as s3:
            s3.create_bucket(Bucket="new")


def test_keyless_gateway_accepts_any_credentials_but_no_foreign_host_header(tmp_path):
    config = one_node(tmp_path)
    url, command = config.gateways[0].url, [sys.executable, "-m", "dynamo.cli.dynamo", "s3"]
    with running(config) as servers, closing(boto(url, "anyone", "anyone")) as s3:
        servers.down(say=str, only=["s3-plain"])
        with subprocess.Popen(command, cwd=tmp_path, stdout=subprocess.PIPE, text=True) as gateway:
            try:
                assert url in gateway.stdout.readline()
                s3.create_bucket(Bucket="open")
                s3.meta.events.register(
                    "before-sign",
                    lambda request, **_: request.headers.add_header("Host", "page.invalid"),
                )
                assert code_of(s3.list_buckets) == "AccessDenied"
            finally:
                gateway.send_signal(signal.SIGTERM)
            assert gateway.wait(DEADLINE_S) == 0


@pytest.mark.max_cases(slow=2)
@pytest.mark.parametrize(
    ("settings", "section", "error"),
    [
        ("keys = keys", "", "add certificate and private_key"),
        ("keys = keys", "certificate = a", "needs both keys"),
        ("", "certificate = a\nprivate_key = b", ""),
        ("keys = keys", "certificate = a\nprivate_key = b", ""),
        ("trusted_network = yes", "", ""),
    ],
)
def test_non_loopback_gateway_needs_tls_or_a_trusted_network(tmp_path, settings, section, error):
    path = tmp_path / "cluster.ini"
    node, gateway = "[node n1]\naddress = 127.0.0.1:1", "[s3 g1]\naddress = 192.0.2.1:2"
    path.write_text("\n".join(["[cluster]", settings, node, gateway, section]))
    if error:
        with pytest.raises(ConfigError, match=error):
            load(path)
    else:
        assert [host.name for host in load(path).hosts] == ["127.0.0.1", "192.0.2.1"]
