"""Tests of which modules are sent with a job, and how a process imports them."""

import importlib
import os
import queue
import sys
from pathlib import Path

import pytest

from mapreduce.engine.plan.specs import SideFile
from mapreduce.engine.usercode.shipping import modules, sidefiles
from mapreduce.errors import JobError


def shipped_modules(folder: Path, source: bytes, *given: Path) -> tuple[SideFile, ...]:
    return modules.with_sibling_modules(sidefiles.from_paths(given), source, folder / "job.py")


def test_explicitly_given_module_overrides_a_sibling_module(tmp_path: Path) -> None:
    (tmp_path / "other").mkdir()
    for name in ("helper.py", "second.py", "other/helper.py"):
        (tmp_path / name).write_text(f"name = {name!r}\n")
    found = shipped_modules(tmp_path, b"import helper, second", tmp_path / "other" / "helper.py")
    with modules.importable_here(found):
        assert importlib.import_module("helper").name == "other/helper.py"
        assert importlib.import_module("second").name == "second.py"


def test_large_package_is_sent_without_its_data_files(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    package = tmp_path / "package"
    (package / ".venv").mkdir(parents=True)
    for name in ("__init__.py", "words.txt", ".venv/unwanted.py"):
        (package / name).write_text("'ten bytes'")
    for most, comes in ((1000, True), (20, False)):
        monkeypatch.setattr(modules, "DATA_BYTES", most)
        with modules.importable_here(shipped_modules(tmp_path, b"import package")):
            there = Path(str(importlib.import_module("package").__file__)).parent
            assert (there / "words.txt").exists() == (there / ".venv").exists() == comes


def test_module_dated_before_the_zip_epoch_can_be_sent(tmp_path: Path) -> None:
    (tmp_path / "old.py").write_text("")
    os.utime(tmp_path / "old.py", (1, 1))
    with modules.importable_here(shipped_modules(tmp_path, b"import old")):
        importlib.import_module("old")


def test_original_modules_are_restored_after_using_shipped_modules(tmp_path: Path) -> None:
    (tmp_path / "bare").mkdir()
    (tmp_path / "bare" / "part.py").write_text("")
    (tmp_path / "queue.py").write_text("line = 'at the baker'\n")
    found = shipped_modules(tmp_path, b"import queue, bare.part")
    with modules.importable_here(found):
        assert importlib.import_module("queue").line == "at the baker"
        importlib.import_module("bare.part")
    assert sys.modules["queue"] is queue
    assert not {"bare", "bare.part"} & sys.modules.keys()


def test_shipping_a_non_module_file_as_a_module_is_refused(tmp_path: Path) -> None:
    for name in ("words.txt", "broken.zip"):
        (tmp_path / name).write_text("no module")
        with (
            pytest.raises(JobError, match="is not a module: give"),
            modules.importable_here(sidefiles.from_paths([tmp_path / name])),
        ):
            pass
