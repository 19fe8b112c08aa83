"""No upload of a folder or a package stores an access key, where every user could read it."""

import shutil
from pathlib import Path

import pytest

from dynamo.file_system import DynamoFileSystem
from mapreduce import Cluster, Job
from mapreduce.cluster import uploaded_keys
from mapreduce.cluster.launch import cluster_keys
from mapreduce.errors import JobError
from tests.cli.cluster.keyed_commands import dynamo

pytestmark = pytest.mark.slow


@pytest.fixture
def project(tmp_path, monkeypatch):
    """Create a package with a cluster's key, and another file with its extension."""
    monkeypatch.chdir(tmp_path)
    cluster_keys.create(Path("project/keys"), "example")
    Path("project/__init__.py").touch()
    Path("project/slides.key").write_text("{}")


def test_put_stores_a_key_only_as_its_sole_source(project, common_cluster, caplog):
    fs = DynamoFileSystem(config=common_cluster.path)
    key = "project/keys/server.key"
    for words in ("-r", "project", "/keyed/a"), (key, "project/slides.key", "/keyed/b/"):
        assert f"skipped {key}" in dynamo("put", *words, "--config", common_cluster.path).output
    fs.put("project", "/keyed/c", recursive=True)
    fs.put("project/**/*.key", "/keyed/d/")
    assert caplog.text.count(key) == 2
    dynamo("put", key, "/keyed/e/", "--config", common_cluster.path)
    fs.put(key, "/keyed/f/")
    assert fs.glob("/keyed/**/server.key") == ["/keyed/e/server.key", "/keyed/f/server.key"]
    assert len(fs.glob("/keyed/**/slides.key")) == 4
    fs.rm("/keyed", recursive=True, purge=True)


def test_key_is_recognized_under_any_name(project):
    shutil.copy("project/keys/server.key", "secret.txt")
    with pytest.raises(JobError, match=r"would upload 'secret\.txt'"):
        uploaded_keys.check([Path("project/slides.key"), Path("secret.txt")])


def test_cluster_refuses_a_job_that_would_upload_a_key(project, common_cluster):
    archive = shutil.make_archive("archive", "zip", base_dir="project")
    with Cluster(common_cluster.path) as cluster:
        before = list(cluster.store.list("/"))
        for source, options in (
            ("project", {}),
            ("range:1", {"files": ["project/keys/server.key"]}),
            ("range:1", {"modules": ["project"]}),
            ("range:1", {"modules": [archive]}),
            ("range:1", {"files": [archive]}),
            ("archive.zip", {}),
        ):
            with pytest.raises(JobError, match=r"would upload .*project/keys/server\.key"):
                cluster.run(Job("keyed", reducers=0, **options), source)
        assert list(cluster.store.list("/")) == before
