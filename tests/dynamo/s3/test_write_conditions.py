"""Tests for `If-None-Match: *` and `If-Match` on each S3 call that writes a file."""

import signal
from concurrent.futures import ThreadPoolExecutor
from uuid import uuid4

import pytest
from botocore.exceptions import ClientError

from dynamo import files
from dynamo.errors import NotPermitted, OutcomeUnknown, RequestError, Unreachable
from dynamo.files.catalog import folders, trash
from dynamo.files.catalog.scan import Scan
from dynamo.files.manifest import manifests_among
from dynamo.net.client import Client
from dynamo.s3 import bodies, routes, signatures
from dynamo.s3.call import Call, Running
from dynamo.s3.errors import translated
from dynamo.s3.messages import Request
from dynamo.store import MemoryStore, proposed_values
from mapreduce.cluster.launch.ports import free_ports
from tests.dynamo.s3.gateways import read, refused
from tests.support.waiting import stall, wait_until

pytestmark = pytest.mark.slow


def put(s3, bucket, body, **condition):
    return s3.put_object(Bucket=bucket, Key="a", Body=body, **condition)["ETag"]


def copy(s3, bucket, body, **condition):
    source = {"Bucket": bucket, "Key": uuid4().hex}
    s3.put_object(**source, Body=body)
    reply = s3.copy_object(Bucket=bucket, Key="a", CopySource=source, **condition)
    return reply["CopyObjectResult"]["ETag"]


def complete(s3, bucket, body, **condition):
    upload = {"Bucket": bucket, "Key": "a"}
    upload["UploadId"] = s3.create_multipart_upload(**upload)["UploadId"]
    part = {"PartNumber": 1, "ETag": s3.upload_part(**upload, PartNumber=1, Body=body)["ETag"]}
    parts = {"Parts": [part]}
    return s3.complete_multipart_upload(**upload, MultipartUpload=parts, **condition)["ETag"]


def code_of(write, *arguments, **condition):
    try:
        write(*arguments, **condition)
    except ClientError as error:
        return error.response["Error"]["Code"]
    return ""


@pytest.mark.max_cases(slow=1)
@pytest.mark.parametrize("write", [put, copy, complete])
def test_one_racing_conditional_write_wins_and_the_others_get_412(
    cluster, s3, store, bucket, write
):
    def race(header, **condition):
        def contend(client):
            body = uuid4().bytes * 500
            try:
                return body, write(client, bucket, body, **condition)
            except ClientError as error:
                assert error.response["ResponseMetadata"]["HTTPStatusCode"] == 412
                assert error.response["Error"]["Condition"] == header

        ((body, etag),) = filter(None, threads.map(contend, [s3, other] * 2))
        assert read(s3, bucket, "a") == body
        return etag

    with cluster.client("tls") as other, ThreadPoolExecutor(4) as threads:
        with refused("NoSuchKey"):
            write(s3, bucket, b"", IfMatch="*")
        first = race("If-None-Match", IfNoneMatch="*")
        race("If-Match", IfMatch=first)
        kept = [one.manifest.etag for _, one in trash.records_under(store, f"/{bucket}")]
        assert kept == [first.strip('"')]
        assert list(store.list("/_s3/.s3-uploads/")) == []
        s3.delete_object(Bucket=bucket, Key="a")
        race("If-None-Match", IfNoneMatch="*")


def test_concurrent_writes_all_succeed_while_the_etag_still_matches(s3, bucket):
    etag = put(s3, bucket, b"same")
    with ThreadPoolExecutor(6) as threads:
        assert set(threads.map(lambda _: put(s3, bucket, b"same", IfMatch=etag), range(6))) == {
            etag
        }


@pytest.mark.long
def test_conditional_writes_obey_roles_folder_rules_and_quotas(cluster, s3, store, bucket):
    path, etag = f"/{bucket}/a", put(s3, bucket, b"ann's")
    version = store.get_current(path).version
    folders.change(store, f"/{bucket}", lambda _: folders.Rule(owner="ann"))
    for name, role in ("conrad", "user"), ("connie", "reader"):
        credentials, key = cluster.add(name, role), cluster.folder / f"{name}.key"
        with cluster.client(credentials=credentials) as other:
            wait_until(
                lambda: code_of(other.put_object, Bucket=bucket, Key="b") == "AccessDenied",
                "the new key and the rule",
            )
            assert code_of(put, other, bucket, b"", IfMatch=etag) == "AccessDenied"
        with Client(cluster.config.node_addresses.values(), key=key) as direct:
            assert direct.get_current(path, settle=True).version == version
            wait_until(lambda: is_refused(direct, path, "0" * 16), "the rule")
            assert is_refused(direct, folders.RULES, None)
    assert store.get_current(path).version == version
    put(s3, bucket, b"again", IfMatch=etag)
    folders.change(store, f"/{bucket}", lambda _: folders.Rule(owner="ann", quota_bytes=0))
    wait_until(lambda: code_of(put, s3, bucket, b"", IfMatch="*") == "QuotaExceeded", "the quota")


def is_refused(store, key, version):
    try:
        store.compare_and_set(key, version, None)
    except RequestError as error:
        return isinstance(error, NotPermitted)
    return False


def test_conditional_write_survives_a_brief_loss_of_the_majority(cluster, s3, store, bucket):
    nodes = [cluster.process(f"node-{name}") for name in store.locate(f"/{bucket}/a")[1:]]
    for node in nodes:
        node.signal(signal.SIGSTOP)
    with ThreadPoolExecutor(1) as threads:
        try:
            written = threads.submit(put, s3, bucket, b"text", IfNoneMatch="*")
            stall(0.5)
        finally:
            for node in nodes:
                node.signal(signal.SIGCONT)
        assert written.result()
    assert read(s3, bucket, "a") == b"text"


def test_collector_scan_fails_unless_all_nodes_report_open_proposals(cluster, store, bucket):
    assert list(proposed_values(store, f"/{bucket}/")) == []
    addresses = [*cluster.config.node_addresses.values(), f"127.0.0.1:{free_ports(1)[0]}"]
    with Client(addresses, key=cluster.config.keys / "server.key") as one_is_down:
        with pytest.raises(Unreachable, match="may have an open proposal"):
            Scan(one_is_down).run()
        Scan(one_is_down, is_report=True).run()


def test_write_with_an_unknown_outcome_returns_503_and_keeps_its_chunks():
    class Silent(MemoryStore):
        def _swap(self, key, version, value, options):
            self.proposed = value
            raise OutcomeUnknown("compare-and-set", key, reason="no answer")

    store = Silent()
    files.publish(store, "/bucket/other", files.of_small_file(b""))
    request = Request("PUT", b"", "/bucket/a", {}, {"content-length": "9000", "if-none-match": "*"})
    call = Call(request, bodies.Body(request.headers, signatures.UNSIGNED, None), store)
    with pytest.raises(OutcomeUnknown) as caught:
        Running(routes.route_of(request).run, call).take(bodies.Arrival(bytes(9000), is_last=True))
    assert translated(caught.value).status == 503
    assert b"".join(files.read_range(store, *manifests_among([store.proposed]), 0, 9000)) == bytes(
        9000
    )
