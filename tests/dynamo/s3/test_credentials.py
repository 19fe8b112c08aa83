"""Tests for S3 credentials that are restricted to specific buckets."""

import copy
import json
from contextlib import closing

import pytest
from click.testing import CliRunner

from dynamo.cli.mapreduce import main
from dynamo.s3.objects import SOURCE
from dynamo.s3.routes import ROUTES
from tests.dynamo.s3.gateways import boto, code_of, keys_in, one_node, read, refused
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow

OWN, OTHER = "reports", "reports-hr"
OPTIONS = "--bucket", OWN, "--bucket", "runs", "--role", "user"


@pytest.fixture(scope="module")
def tracker(cluster, s3):
    """Return a `Gateways` helper that uses writable, bucket-scoped credentials."""
    for bucket in OWN, OTHER:
        s3.create_bucket(Bucket=bucket)
        s3.put_object(Bucket=bucket, Key="a", Body=bucket.encode())
    gateways = copy.copy(cluster)
    gateways.ann = cluster.credentials("tracker", *OPTIONS)
    return gateways


def send(gateways, method, target, headers=()):
    return gateways.send(method, target, gateways.signed(method, target, headers=headers)[0])


@pytest.mark.max_cases(slow=3)
@pytest.mark.parametrize(
    "route", [one for one in ROUTES if one.name != "ListBuckets"], ids=lambda route: route.name
)
def test_scoped_credentials_are_denied_every_call_on_other_buckets(tracker, route):
    method, target, *needed = route.form.split()
    query = "&".join(f"{name}=" for name in needed if name != SOURCE)
    headers = {SOURCE: f"{OWN}/a"} if SOURCE in needed else {}

    def reply(bucket):
        return send(tracker, method, f"/{bucket}{'/a' * (target == 'key')}?{query}", headers)

    for bucket in OTHER, "absent", "_jobs":
        status, body = reply(bucket)
        assert status == 403 and (method == "HEAD" or b"may not use the bucket" in body)
    assert reply("runs")[0] != 403


@pytest.mark.parametrize(
    ("source", "status"),
    [
        (f"{OWN}/a", 200),
        (f"{OTHER}/a", 403),
        (f"/{OTHER}%2Fa", 403),
        (f"//{OTHER}/a", 403),
        ("absent/a", 403),
        (f"{OWN}/../{OTHER}/a", 404),
    ],
)
def test_scoped_credentials_cannot_copy_from_another_bucket(tracker, s3, source, status):
    upload = s3.create_multipart_upload(Bucket=OWN, Key="copy")["UploadId"]
    for query in "", f"?partNumber=1&uploadId={upload}":
        assert send(tracker, "PUT", f"/{OWN}/copy{query}", {SOURCE: source})[0] == status


def test_path_traversal_cannot_escape_a_bucket(tracker, s3):
    upload = s3.create_multipart_upload(Bucket=OTHER, Key="a")["UploadId"]
    with tracker.client() as tool:
        with refused("NoSuchKey"):
            read(tool, OWN, f"../{OTHER}/a")
        assert not keys_in(tool, OWN, Prefix="../")
        tool.delete_objects(Bucket=OWN, Delete={"Objects": [{"Key": f"../{OTHER}/a"}]})
        for id in upload, f"../../{OTHER}/.s3-uploads/{upload}":
            with refused("NoSuchUpload"):
                tool.list_parts(Bucket=OWN, Key="a", UploadId=id)
    assert read(s3, OTHER, "a") == OTHER.encode()


def test_scoped_credentials_are_read_only_by_default_and_revocable(cluster, tracker):
    with closing(boto(cluster.url(), *cluster.credentials("charts", "--bucket", OWN))) as tool:
        assert [one["Name"] for one in tool.list_buckets()["Buckets"]] == [OWN]
        assert read(tool, OWN, "a") == OWN.encode()
        with refused("AccessDenied"):
            tool.put_object(Bucket=OWN, Key="b")
        cluster.command("keys", "revoke", "charts")
        wait_until(lambda: code_of(tool.list_buckets) == "InvalidAccessKeyId", "the revocation")


def test_scoped_credentials_can_be_printed_again_and_listed(cluster, tracker):
    assert cluster.credentials("tracker") == cluster.credentials("tracker", *OPTIONS) == tracker.ann
    listed = {one["name"]: one for one in json.loads(cluster.command("keys", "list", "--json"))}
    assert (listed["tracker"]["buckets"], listed["ann"]["buckets"]) == ([OWN, "runs"], None)
    assert listed["tracker"]["access_key"] == tracker.ann[0]


def refusal(config, line):
    result = CliRunner().invoke(main, ["keys", *line.split(), "--config", str(config.path)])
    assert result.exit_code == 2
    return result.output


@pytest.mark.max_cases(slow=9)
@pytest.mark.parametrize(
    ("line", "said"),
    [
        ("s3 ann --bucket reports", "is a user"),
        ("s3 server --bucket reports", "name is reserved"),
        ("s3 ann --role reader", "needs --bucket"),
        ("s3 tracker --bucket reports --role user", "keys revoke tracker"),
        ("s3 tracker --bucket reports --bucket runs", "keys revoke tracker"),
        ("add tracker", "has a key already"),
        ("s3 new --bucket reports --role admin", "not one of"),
        *((f"s3 new --bucket={name}", "not a bucket") for name in ("", "a/b", "/a", "..")),
        *((f"s3 new --bucket={name}", "repeat --bucket") for name in ("a,b", "reports-*")),
        *((f"s3 new --bucket={name}", "everybody's") for name in ("tmp", "uploads", "_jobs")),
    ],
)
def test_keys_command_refuses_invalid_credential_requests(
    tracker, line, said, tmp_path, monkeypatch
):
    monkeypatch.chdir(tmp_path)
    assert said in refusal(tracker.config, line)


def test_scoped_credentials_require_a_cluster_with_keys(tmp_path):
    assert "has no keys" in refusal(one_node(tmp_path), "s3 charts --bucket reports")
