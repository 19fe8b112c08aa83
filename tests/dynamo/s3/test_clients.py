"""Tests of the gateway with real S3 clients, over HTTP and HTTPS."""

import io
import os
import random
import shutil
import subprocess
import sys
from functools import cache, partial

import pyarrow as pa
import pyarrow.fs
import pyarrow.parquet as pq
import pytest
import s3fs

from mapreduce import Dataset
from tests.dynamo.s3.gateways import MIB, keys_in, read
from tests.support import lengths
from tests.support.waiting import DEADLINE_S

pytestmark = pytest.mark.slow

LARGE = random.Random(2).randbytes(11 * MIB)
POLARS = """
import sys, polars
bucket = sys.argv[1]
counts = polars.scan_parquet(f"s3://{bucket}/counts/*.parquet").sort("word")
counts.sink_parquet(f"s3://{bucket}/sorted.parquet")
print(polars.read_parquet(f"s3://{bucket}/sorted.parquet").rows())
"""


@pytest.fixture(params=["plain", "tls"])
def gateway(request):
    return request.param


@pytest.fixture
def run(cluster, gateway):
    return runner(cluster, gateway, "ann")


def runner(cluster, gateway, *who):
    """Return a function that runs a program with the settings from docs/guides/s3.md."""
    lines = cluster.command("keys", "s3", *who).splitlines()
    exports = [line.removeprefix("export ") for line in lines if line.startswith("export ")]
    settings = dict(line.split("=") for line in exports)
    settings |= {
        "AWS_ENDPOINT_URL": cluster.url(gateway),
        "SSL_CERT_FILE": cluster.certificate,
        "NO_PROXY": "127.0.0.1",
        "RCLONE_CONFIG": os.devnull,
        "RCLONE_CONFIG_STORE_TYPE": "s3",
        "RCLONE_CONFIG_STORE_PROVIDER": "Other",
        "RCLONE_CONFIG_STORE_ENDPOINT": cluster.url(gateway),
        "RCLONE_CONFIG_STORE_ENV_AUTH": "true",
    }

    def run(*command):
        if not shutil.which(command[0]):
            pytest.skip(f"needs {command[0]}")
        options = {"capture_output": True, "text": True, "timeout": DEADLINE_S}
        done = subprocess.run(command, env=os.environ | settings, check=False, **options)
        assert done.returncode == 0 and "ERROR" not in done.stderr, done.stderr
        return done.stdout

    return run


@pytest.mark.max_cases(slow=1)
def test_boto3_uploads_and_downloads_objects(cluster, gateway, bucket):
    with cluster.client(gateway) as s3:
        sent = []
        s3.meta.events.register("before-send", lambda request, **_: sent.append(request.headers))
        for key, data in {"empty": b"", "small": b"text", "large": LARGE}.items():
            s3.upload_fileobj(io.BytesIO(data), bucket, key)
            s3.download_fileobj(bucket, key, received := io.BytesIO())
            assert received.getvalue() == data
    assert any("X-Amz-Trailer" in headers for headers in sent) == (gateway == "tls")


@pytest.mark.long
def test_s3fs_writes_appends_moves_and_deletes_files(cluster, gateway, bucket):
    fs = s3fs.S3FileSystem(
        key=cluster.ann[0],
        secret=cluster.ann[1],
        endpoint_url=cluster.url(gateway),
        client_kwargs={"verify": cluster.certificate, "region_name": "us-east-1"},
        skip_instance_cache=True,
    )
    with fs.open(f"{bucket}/a/large", "wb", block_size=5 * MIB) as file:
        file.write(LARGE)
    with fs.open(f"{bucket}/a/large", "ab") as file:
        file.write(b"end")
    fs.mv(f"{bucket}/a/large", f"{bucket}/b/moved")
    assert fs.find(bucket) == [f"{bucket}/b/moved"]
    assert fs.cat_file(f"{bucket}/b/moved", start=MIB) == LARGE[MIB:] + b"end"
    fs.rm(bucket, recursive=True)
    assert not fs.exists(bucket)


@pytest.mark.long
def test_pyarrow_writes_reads_and_deletes_a_dataset_over_s3(cluster, gateway, bucket):
    fs = pyarrow.fs.S3FileSystem(
        access_key=cluster.ann[0],
        secret_key=cluster.ann[1],
        region="us-east-1",
        endpoint_override=cluster.url(gateway),
        tls_ca_file_path=cluster.certificate,
    )
    table = pa.table({"data": [LARGE, b"small"], "year": [2025, 2026]})
    pq.write_to_dataset(table, f"{bucket}/table", ["year"], filesystem=fs)
    found = pq.read_table(f"{bucket}/table", filesystem=fs)
    assert found["data"].to_pylist() == [LARGE, b"small"]
    fs.delete_dir(f"{bucket}/table")
    assert fs.get_file_info(pyarrow.fs.FileSelector(bucket, recursive=True)) == []


@cache
def aws_of_version_2():
    """Return the path of AWS CLI version 2, or skip the test.

    The version is checked because pip installs version 1 under the same name.
    """
    for path in filter(None, (shutil.which("aws", path=folder) for folder in os.get_exec_path())):
        said = subprocess.run([path, "--version"], capture_output=True, text=True, check=False)
        if said.stdout.startswith("aws-cli/2."):
            return path
    pytest.skip("needs version 2 of aws")


@pytest.mark.long
@pytest.mark.parametrize("gateway", lengths.first(["plain", "tls"], in_ci=1))
def test_aws_cli_copies_and_moves_objects_within_the_store(
    run, cluster, gateway, s3, bucket, tmp_path
):
    options = "--endpoint-url", cluster.url(gateway), "--ca-bundle", cluster.certificate
    aws, top = partial(run, aws_of_version_2(), *options, "s3"), f"s3://{bucket}"
    contents = {"a b": b"text", "large": LARGE}
    for name, data in contents.items():
        (tmp_path / name).write_bytes(data)
    aws("sync", tmp_path, f"{top}/up", "--metadata", "by=ann")
    aws("cp", "--recursive", f"{top}/up", f"{top}/copied")
    aws("mv", "--recursive", f"{top}/copied", f"{top}/moved")
    assert keys_in(s3, bucket) == [f"{to}/{name}" for to in ("moved", "up") for name in contents]
    for name, data in contents.items():
        got = s3.get_object(Bucket=bucket, Key=f"moved/{name}")
        assert (got["Body"].read(), got["Metadata"]) == (data, {"by": "ann"})


@pytest.mark.long
def test_rclone_sync_mirrors_a_local_folder(run, s3, bucket, tmp_path):
    (tmp_path / "a b").mkdir()
    contents = {"a b/é+%&.txt": b"text", "empty": b"", "large": LARGE, "old": b"old"}
    for name, data in contents.items():
        (tmp_path / name).write_bytes(data)
    sync = ("rclone", "sync", "--s3-upload-cutoff", "5M", tmp_path, f"store:{bucket}")
    run(*sync)
    (tmp_path / "old").unlink()
    # A changed modification time makes rclone copy the object onto itself.
    os.utime(tmp_path / "large", (1e9, 1e9))
    run(*sync)
    run("rclone", "check", tmp_path, f"store:{bucket}")
    assert keys_in(s3, bucket) == list(contents)[:-1]
    assert read(s3, bucket, "large") == LARGE


@pytest.mark.long
def test_rclone_and_aws_cli_work_with_bucket_scoped_credentials(cluster, s3, bucket, tmp_path):
    run = runner(cluster, "plain", "mirror", "--bucket", "mirrored", "--role", "user")
    aws = partial(run, aws_of_version_2(), "--endpoint-url", cluster.url(), "s3")
    (tmp_path / "large").write_bytes(LARGE)
    run("rclone", "sync", "--s3-upload-cutoff", "5M", tmp_path, "store:mirrored")
    aws("mv", "s3://mirrored/large", "s3://mirrored/moved")
    assert read(s3, "mirrored", "moved") == LARGE
    assert run("rclone", "lsf", "store:") == "mirrored/\n"
    with pytest.raises(AssertionError, match="may not use the bucket"):
        run("rclone", "lsf", f"store:{bucket}")
    with pytest.raises(AssertionError, match="may not use the bucket"):
        aws("ls", f"s3://{bucket}")


@pytest.mark.long
def test_job_reads_an_rclone_upload_and_polars_reads_the_output(
    run, cluster, bucket, tmp_path, monkeypatch
):
    (tmp_path / "text").write_text("to be or\nnot to be\n")
    run("rclone", "copy", tmp_path, f"store:{bucket}/texts")
    monkeypatch.setenv("DYNAMO_KEY", str(cluster.folder / "ann.key"))
    counts = Dataset.read(f"/{bucket}/texts").flat_map(str.split).count_by()
    rows = counts.map(lambda pair: {"word": pair[0], "count": pair[1]})
    rows.write(f"/{bucket}/counts", format="parquet", runner="cluster", cluster=cluster.config.path)
    printed = run(sys.executable, "-c", POLARS, bucket)
    assert printed == "[('be', 2), ('not', 1), ('or', 1), ('to', 2)]\n"
