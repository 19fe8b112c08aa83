"""The key of an SFTP server is checked as OpenSSH's own client does it."""

import subprocess
import zipfile
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from dynamo.cli.store.backup import open_folder
from dynamo.errors import DynamoError
from mapreduce import Dataset
from mapreduce.data.remote import known_hosts
from tests.mapreduce import logins

pytestmark = pytest.mark.slow


@pytest.fixture
def server():
    with logins.sftp_server() as server:
        yield server


@pytest.fixture
def known(server):
    """Return the known_hosts file, and the host name and keys for building its lines."""
    file = Path(known_hosts.FILES[0]).expanduser()
    name, right = file.read_text().split(" ", 1)
    return file, {"name": name, "right": right, "other": file.with_name("user_key.pub").read_text()}


def write(server, folder):
    Dataset.from_items(["secret"]).write(f"{server.address}{folder}/out", runner="inline")


@pytest.mark.parametrize(
    ("lines", "outcome"),
    [
        ("# ours\n@cert-authority * {other}\nbroken\n{name} {other}{name} {right}", "known"),
        ("elsewhere,[127.0.0.?]:* {other}", "differs from that in .*known_hosts:1"),
        ("{name} {right}@revoked * {right}", "revoked in .*known_hosts:2"),
        ("*,!{name} {other}", "not in ~/.ssh/known_hosts"),
    ],
)
def test_sftp_output_needs_a_known_host_key(lines, outcome, server, known, tmp_path):
    file, parts = known
    file.write_text(lines.format(**parts))
    if outcome != "known":
        with pytest.raises((DynamoError, OSError), match=outcome) as raised:
            write(server, tmp_path)
        assert not (tmp_path / "out").exists()
        if not outcome.startswith("not in"):
            return
        subprocess.run(str(raised.value).partition("uses the server: ")[2], shell=True, check=True)
    write(server, tmp_path)
    assert (tmp_path / "out").exists()


def test_backups_and_archives_check_hashed_known_hosts_entries(server, known, tmp_path):
    file, parts = known
    file.write_text("{name} {other}".format(**parts))
    subprocess.run(["ssh-keygen", "-H", "-f", file], check=True, capture_output=True)
    with pytest.raises(DynamoError, match="differs"):
        open_folder(f"{server.address}{tmp_path}/backups").create()
    with zipfile.ZipFile(tmp_path / "a.zip", "w") as archive:
        archive.writestr("a.txt", "line")
    with pytest.raises(DynamoError, match="differs"):
        Dataset.read(f"zip://a.txt::{server.address}{tmp_path}/a.zip").count(runner="inline")


@given(st.text("|1=ab*?!,[]:\\é"))
def test_host_matching_accepts_any_pattern_and_honours_negation(hosts):
    assert known_hosts.matches(hosts, "[ab]:1") in (True, False)
    assert not known_hosts.matches(f"!*,{hosts}", "[ab]:1")
