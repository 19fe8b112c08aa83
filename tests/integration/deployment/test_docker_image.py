"""Tests that examples/deploy/Dockerfile builds an image that can run jobs.

No image registry or container runtime is needed. The base image is built from Debian packages, and
commands run in a chroot.
"""

import os
import platform
import shutil
from pathlib import Path

import pytest

from tests.integration import wheels
from tests.support.environments import CONSTRAINTS, run
from tests.support.paths import ROOT

JOB = "from mapreduce import Dataset; print(Dataset.range(10).sum())"


@pytest.mark.long
def test_docker_image_runs_a_cluster_as_the_dynamo_user(tmp_path: Path) -> None:
    if not (shutil.which("buildah") and shutil.which("mmdebstrap")):
        pytest.skip("needs buildah and mmdebstrap")
    if os.geteuid():
        pytest.skip("mounts are not allowed here")
    (context := tmp_path / "context").mkdir()
    shutil.copy(CONSTRAINTS, context)
    wheels.build(tmp_path).rename(context / "dist")
    suite = platform.freedesktop_os_release()["VERSION_CODENAME"]
    packages = "--variant=essential", "--include=python3-venv,passwd,libstdc++6"
    run(tmp_path, "unshare", "--mount", "mmdebstrap", *packages, suite, "base.tar")

    def buildah(*words: object) -> str:
        storage = f"--root={tmp_path}/images", f"--runroot={tmp_path}/run", "--storage-driver=vfs"
        return run(tmp_path, "unshare", "--mount", "buildah", *storage, *words)

    buildah("from", "--name=base", "scratch")
    buildah("add", "base", "base.tar", "/")
    buildah("config", "--env=PIP_NO_INDEX=1", "--env=PATH=/usr/bin:/usr/sbin", "base")
    buildah("commit", "--rm", "base", "base")
    options = "--isolation=chroot", "--pull-never", "--build-arg=BASE=localhost/base"
    buildah("bud", *options, "-t", "dynamo", "-f", ROOT / "examples/deploy/Dockerfile", context)
    buildah("from", "--pull-never", "--name=server", "localhost/dynamo")
    line = f"cd /var/lib/dynamo && mapreduce cluster -- python -c '{JOB}' && id -un"
    printed = buildah("run", "--isolation=chroot", "server", "sh", "-c", line)
    assert printed.split()[-2:] == ["45", "dynamo"]
    shutil.rmtree(tmp_path / "images")
