"""The commands explain the mistakes that newcomers make."""

from pathlib import Path

import pytest
from click.testing import CliRunner

from dynamo.cli.mapreduce import main
from dynamo.errors import ConfigError
from mapreduce import Cluster
from tests.cli.conftest import done, failed


def test_put_of_several_words_mentions_quotes(dynamo):
    failed(dynamo("put", "colour", "dark", "green"), 2, "`dynamo put colour 'dark green'`")


def test_put_of_a_file_name_stores_nothing_and_names_both_remedies(dynamo, store):
    Path("photo.jpg").touch()
    result = dynamo("put", "photo", "photo.jpg")
    failed(result, 2, "`dynamo put photo @photo.jpg`")
    assert "`printf %s photo.jpg | dynamo put photo -`" in result.stderr
    assert not store.get("photo")
    done(dynamo("put", "photo", "-", stdin=b"photo.jpg"))
    assert store.get("photo").value == b"photo.jpg"
    for value in ("@photo.jpg", ".", "long" * 2000):
        assert done(dynamo("put", "photo", value)).stderr == ""


def test_get_suggests_the_path_of_an_existing_file(dynamo):
    failed(dynamo("get", "in/LICENSE"), 2, "lists all keys")
    done(dynamo("put", "-", "/in/LICENSE", stdin=b"free"))
    failed(dynamo("get", "in/LICENSE"), 2, "`dynamo get /in/LICENSE`")


@pytest.mark.usefixtures("dynamo")
def test_new_job_says_that_the_name_is_missing():
    result = CliRunner().invoke(main, ["new_job", "jobs/wc.py", "--input", "/in", "-o", "/out"])
    failed(result, 2, "NAME is missing before the file, as in `mapreduce new_job wc jobs/wc.py")


def test_missing_configuration_names_the_variable_that_it_came_from(dynamo, monkeypatch):
    monkeypatch.setenv("DYNAMO_CONFIG", "gone.ini")
    failed(dynamo("get", "colour"), 2, "DYNAMO_CONFIG")
    assert "DYNAMO_CONFIG" not in dynamo("get", "colour", "--config", "other.ini").stderr
    Path("cluster.ini").unlink()
    with pytest.raises(ConfigError, match="DYNAMO_CONFIG"):
        Cluster()
