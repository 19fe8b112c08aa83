"""Tests that kill a gateway or a node during S3 uploads."""

import random
import signal
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from itertools import count
from threading import Event

import pytest
from botocore.exceptions import BotoCoreError, ClientError

from tests.dynamo.s3.gateways import MIB, keys_in, read
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow


def data_of(key):
    return random.Random(key).randbytes(int(key[0]) * MIB // 2 + 100)


def upload(s3, bucket, key):
    where = {"Bucket": bucket, "Key": key}
    if key.startswith("3"):
        where["UploadId"] = s3.create_multipart_upload(**where)["UploadId"]
        etag = s3.upload_part(**where, PartNumber=1, Body=data_of(key))["ETag"]
        parts = {"Parts": [{"PartNumber": 1, "ETag": etag}]}
        s3.complete_multipart_upload(**where, MultipartUpload=parts)
    else:
        s3.put_object(**where, Body=data_of(key))


@pytest.mark.long
@pytest.mark.parametrize("victim", ["s3-plain", "node-n2"])
def test_killed_server_loses_no_acknowledged_upload_and_leaves_no_partial_file(
    cluster, s3, bucket, victim
):
    acknowledged, enough = [], Event()
    begun = {"Bucket": bucket, "Key": "1-begun"}
    begun["UploadId"] = s3.create_multipart_upload(**begun)["UploadId"]
    etag = s3.upload_part(**begun, PartNumber=1, Body=data_of("1-begun"))["ETag"]

    def keep_uploading(kind, other):
        client, numbers = s3, count()
        while not enough.is_set():
            # Switch to the other gateway unless this upload succeeds.
            key, chosen, client = f"{kind}-{next(numbers)}", client, other
            with suppress(BotoCoreError, ClientError):
                upload(chosen, bucket, key)
                acknowledged.append(key)
                client = chosen

    with cluster.client("tls") as other, ThreadPoolExecutor() as threads:
        uploaders = [threads.submit(keep_uploading, kind, other) for kind in (0, 3, 4)]
        try:
            wait_until(lambda: len({key[0] for key in acknowledged}) == 3, "the first uploads")
            cluster.process(victim).signal(signal.SIGKILL)
            killed_at = len(acknowledged) + len(uploaders)
            wait_until(lambda: len({key[0] for key in acknowledged[killed_at:]}) == 3, "more")
        finally:
            enough.set()
        for uploader in uploaders:
            uploader.result()
        parts = {"Parts": [{"PartNumber": 1, "ETag": etag}]}
        other.complete_multipart_upload(**begun, MultipartUpload=parts)
        cluster.processes.up(say=str)
        found = keys_in(other, bucket)
        assert {*acknowledged, "1-begun"} <= set(found)
        assert [key for key in found if read(other, bucket, key) != data_of(key)] == []
