"""A file that reuse can't examine neither fails a job nor leads to an old result."""

import errno
import os
import sys
import zipfile
from pathlib import Path

import pytest

from mapreduce.engine.usercode.file_use import files
from mapreduce.engine.usercode.fingerprints import dependencies, loaded_libraries
from tests.mapreduce.engine.usercode.fingerprints.taking import write
from tests.mapreduce.features.reuse.inline_jobs import UNNAMED_LIBRARY, run

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("job_folder")]


def failing(function, part, code):
    """Return a version of `function` that raises the error `code` for paths containing `part`."""

    def fail(path, *arguments, **options):
        if part in str(path):
            raise OSError(code, os.strerror(code), str(path))
        return function(path, *arguments, **options)

    return fail


def test_unreadable_metadata_of_another_library_is_skipped(install, monkeypatch):
    install(1)
    write(Path("site-packages"), {"locked-1.dist-info/RECORD": ""})
    monkeypatch.setattr(loaded_libraries, "open", failing(open, "locked", errno.EACCES), False)
    run(UNNAMED_LIBRARY)
    assert run(UNNAMED_LIBRARY)[:2] == ("v1", [0, 0])


def test_tasks_whose_libraries_are_unknown_succeed_but_are_not_reused(install, monkeypatch):
    install(1)
    with monkeypatch.context() as patch:
        patch.setattr(loaded_libraries, "open", failing(open, "yrassolg", errno.EIO), False)
        assert run(UNNAMED_LIBRARY)[0] == "v1"
        assert run(UNNAMED_LIBRARY)[:2] == ("v1", [2, 1])


def test_library_in_a_zipped_site_packages_folder_is_compared(tmp_path, monkeypatch):
    archive = tmp_path / "libraries.zip"
    monkeypatch.syspath_prepend(archive / "site-packages")
    code = "import zipped\ndef mapped(): return zipped.WORD"
    for word, tasks in ("old", [2, 1]), ("old", [0, 0]), ("new", [2, 1]):
        with zipfile.ZipFile(archive, "w") as file:
            file.writestr(zipfile.ZipInfo("site-packages/zipped.py"), f"WORD = {word!r}")
        monkeypatch.delitem(sys.path_importer_cache, str(archive / "site-packages"), False)
        try:
            assert run(code)[:2] == (word, tasks)
        finally:
            sys.modules.pop("zipped", None)


def test_file_that_cannot_be_examined_is_not_taken_for_missing_or_unchanged(monkeypatch):
    monkeypatch.setattr(os, "stat", failing(os.stat, "word", errno.EIO))
    assert len({files.MISSING, files.version("word"), files.version("word")}) == 3
    declared = dependencies.current_dependencies
    assert declared("word") != declared("word")


def test_declared_string_that_is_too_long_for_a_path_is_a_plain_value():
    declared = dependencies.current_dependencies
    assert declared("v" * 300) == declared("v" * 300)
