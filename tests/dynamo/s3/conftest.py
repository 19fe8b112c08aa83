import os
from itertools import count

import pytest

from tests.dynamo.s3.gateways import Gateways, write_cluster
from tests.support.running import running

NUMBERS = count()


@pytest.fixture(scope="module", autouse=True)
def no_other_service():
    """Hide the environment's AWS and rclone settings, so clients use only the test's settings."""
    with pytest.MonkeyPatch.context() as patch:
        for name in [name for name in os.environ if name.startswith(("AWS_", "RCLONE_"))]:
            patch.delenv(name)
        patch.setenv("AWS_EC2_METADATA_DISABLED", "true")
        for name in ("AWS_CONFIG_FILE", "AWS_SHARED_CREDENTIALS_FILE"):
            patch.setenv(name, os.devnull)
        yield


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    config = write_cluster(tmp_path_factory.mktemp("gateways"))
    with running(config):
        yield Gateways(config)


@pytest.fixture(scope="module")
def s3(cluster):
    with cluster.client() as client:
        yield client


@pytest.fixture(scope="module")
def store(cluster):
    with cluster.store() as client:
        yield client


@pytest.fixture
def bucket(s3):
    name = f"bucket-{next(NUMBERS)}"
    s3.create_bucket(Bucket=name)
    return name
