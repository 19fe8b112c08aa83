"""Servers and local backups keep the other accounts of their machine out."""

import errno
import os
import stat
from pathlib import Path

import pytest

from dynamo.system import private
from mapreduce.cluster.launch import log_files
from mapreduce.cluster.launch.loopback import write_config
from tests.dynamo.backup.stores import local
from tests.support.running import running


@pytest.fixture(autouse=True)
def usual_umask():
    before = os.umask(0o022)
    yield
    os.umask(before)


def mode(path):
    return stat.S_IMODE(path.stat().st_mode)


@pytest.mark.slow
def test_each_start_makes_the_servers_folders_and_logs_private(tmp_path):
    config = write_config(tmp_path, nodes=1, workers=1, slots=1)
    logs = config.data / "log"
    logs.mkdir(parents=True)
    (logs / "node-n1.log.2").write_text("an older log")
    for _ in range(2):
        with running(config):
            own = [config.data / "n1", config.data / "m1", *logs.iterdir()]
        assert len(own) == 6 and not any(mode(path) & 0o077 for path in own)
        assert mode(config.data) == 0o755
        for path in own:
            path.chmod(0o755)


def test_backup_makes_its_subfolders_private_but_not_an_existing_root(tmp_path):
    root = tmp_path / "mounted"
    (root / "segments").mkdir(parents=True)
    local(root).create()
    assert [mode(path) for path in root.iterdir()] == [0o700] * 4
    assert mode(root) == 0o755


@pytest.mark.parametrize("code", [errno.EPERM, errno.ENOTSUP, errno.EROFS])
def test_file_system_may_refuse_modes(tmp_path, monkeypatch, code):
    def refuse(path, mode):
        raise OSError(code, os.strerror(code))

    (folder := tmp_path / "n1").mkdir()
    monkeypatch.setattr(Path, "chmod", refuse)
    private.make_folder(folder)
    assert mode(folder) == 0o755


def test_log_that_is_a_link_to_a_special_file_keeps_its_mode(tmp_path):
    os.mkfifo(pipe := tmp_path / "pipe", 0o644)
    (tmp_path / "node.log").symlink_to(pipe)
    with os.fdopen(os.open(pipe, os.O_RDONLY | os.O_NONBLOCK)):
        log_files.open_private(tmp_path / "node.log").close()
    assert mode(pipe) == 0o644
