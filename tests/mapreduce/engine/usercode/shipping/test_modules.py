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


def create(folder, *names):
    for name in names:
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text("'ten bytes'")


def sent_files(sent):
    """Return the paths of the files that tasks receive for one module."""
    with modules.importable_here(sent):
        folder = Path(sys.path[0])
        return {str(file.relative_to(folder)) for file in folder.rglob("*") if file.is_file()}


@pytest.mark.parametrize(
    ("link", "target", "expected"),
    [
        ("config.py", "real/production.py", "config.py"),
        ("config.py", "real/config.production", "config.py"),
        ("rates", "real/rates_2", "rates/__init__.py"),
        # Python could not import the names of these links.
        ("latest", "real/production.py", "production.py"),
        ("latest-rates", "real/rates_2", "rates_2/__init__.py"),
    ],
)
def test_linked_module_is_sent_under_the_name_of_the_link(tmp_path, link, target, expected):
    create(tmp_path / "real", "production.py", "config.production", "rates_2/__init__.py")
    (tmp_path / link).symlink_to(target)
    assert sent_files(sidefiles.from_paths([tmp_path / link])) == {expected}


@pytest.mark.parametrize("path", [".", "inner/.."])
def test_package_that_is_given_as_dots_is_sent_under_its_own_name(tmp_path, monkeypatch, path):
    create(tmp_path, "shop/inner/part.py")
    monkeypatch.chdir(tmp_path / "shop")
    assert sent_files(sidefiles.from_paths([path])) == {"shop/inner/part.py"}


@pytest.mark.parametrize("is_listed", [True, False])
def test_linked_folders_in_a_package_are_sent_but_cycles_are_not_followed(tmp_path, is_listed):
    create(tmp_path, "shop/__init__.py", "common/taxes/__init__.py", "common/tables/rates.txt")
    links = {
        "shop/taxes": "common/taxes",
        "shop/duties": "common/taxes",
        "common/taxes/data": "common/tables",
        "common/taxes/back": "shop",
        "shop/project": ".",
        "shop/broken": "missing",
    }
    for link, target in links.items():
        (tmp_path / link).symlink_to(tmp_path / target)
    sent = shipped_modules(tmp_path, b"import shop", *[tmp_path / "shop"] * is_listed)
    assert sent_files(sent) == {
        "shop/__init__.py",
        "shop/taxes/__init__.py",
        "shop/taxes/data/rates.txt",
        "shop/duties/__init__.py",
        "shop/duties/data/rates.txt",
    }


@pytest.mark.parametrize("is_listed", [True, False])
def test_data_in_a_large_linked_folder_is_not_sent(tmp_path, monkeypatch, is_listed):
    monkeypatch.setattr(modules, "DATA_BYTES", 25)
    create(tmp_path / "shop", "__init__.py", "words.txt")
    create(tmp_path / "models", "__init__.py", "a.bin", "b.bin")
    create(tmp_path / "photos", "resize.py", "a.jpg", "b.jpg")
    for name in ("models", "photos"):
        (tmp_path / "shop" / name).symlink_to(tmp_path / name)
    sent = shipped_modules(tmp_path, b"import shop", *[tmp_path / "shop"] * is_listed)
    assert sent_files(sent) == {"shop/__init__.py", "shop/words.txt", "shop/models/__init__.py"}
