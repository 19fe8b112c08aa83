"""A job refuses to skip hidden data files in folders and archives, but skips hidden metadata."""

import re
import shutil
from pathlib import Path

import pyarrow as pa
import pytest

from mapreduce import Dataset, Job
from mapreduce.engine.plan import plan_version
from mapreduce.errors import BadRecord, JobError

PHOTOS = "a.jpg", "may/b.jpg", "may/_DSC1.jpg", "_DSC2.NEF"
NO_DATA = "_README.txt", "_schema.json", "_SUCCESS", "._a.txt", "_temporary/_a.txt", "_build/a.txt"


@pytest.fixture(autouse=True)
def in_empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def folder_with(folder, *names):
    for name in names:
        Path(folder, name).parent.mkdir(parents=True, exist_ok=True)
        Path(folder, name).write_text(name)
    return folder


def packed(folder, container):
    return Path(shutil.make_archive(folder, container, folder)).name if container else folder


def read(*paths):
    return sorted(Dataset.read(*paths, format="text").collect(runner="inline"))


def remedies(*paths):
    """Return the inputs that the error suggests to read hidden files, and to leave them out."""
    with pytest.raises((JobError, BadRecord), match="hidden, but may be data") as refusal:
        read(*paths)
    globs = re.findall(r"'([^']*\*[^']*)'", str(refusal.value).partition("may be data")[2])
    return [glob for glob in globs if "[!_]" not in glob], next(g for g in globs if "[!_]" in g)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("given", "visible", "hidden"),
    [
        ("in", ["a.jpg", "may/b.jpg"], ["_DSC2.NEF", "may/_DSC1.jpg"]),
        ("in/*", ["a.jpg", "may/b.jpg"], ["_DSC2.NEF", "may/_DSC1.jpg"]),
        ("file://in/", ["a.jpg", "may/b.jpg"], ["_DSC2.NEF", "may/_DSC1.jpg"]),
        ("in/**/*.jpg", ["a.jpg", "may/b.jpg"], ["may/_DSC1.jpg"]),
        ("in/*/", ["may/b.jpg"], ["may/_DSC1.jpg"]),
        ("in/m*", ["may/b.jpg"], ["may/_DSC1.jpg"]),
    ],
)
def test_error_gives_globs_that_read_hidden_data_files_or_leave_them_out(given, visible, hidden):
    folder_with("in", *PHOTOS, *NO_DATA)
    including, excluding = remedies(given)
    assert read(excluding) == visible
    assert read(given, *including) == sorted(visible + hidden)


@pytest.mark.slow
@pytest.mark.parametrize("container", ["zip", "gztar"])
def test_error_gives_globs_for_the_members_of_an_archive(container):
    including, excluding = remedies(packed(folder_with("in", *PHOTOS, *NO_DATA), container))
    assert read(excluding) == ["a.jpg", "may/b.jpg"]
    assert read(excluding, *including) == sorted(PHOTOS)


@pytest.mark.parametrize(
    ("given", "names"),
    [
        ("in/*sales*.txt", ["sales.txt", "_sales.txt"]),
        ("in/*sales*", ["sales/eu_sales.txt", "sales/_sales.txt", "us_sales.txt"]),
        ("in/*.py", ["__init__.py", "_utils.py"]),
        ("in/[!t]*", ["a.txt", "test.txt", "_b.txt"]),
    ],
)
def test_error_gives_no_glob_that_would_change_the_visible_files(given, names):
    folder_with("in", *names)
    with pytest.raises(JobError, match="to leave them out, move them"):
        read(given)


def test_archive_with_special_modules_and_hidden_data_must_be_unpacked():
    with pytest.raises(BadRecord, match="unpack it"):
        read(packed(folder_with("in", "__init__.py", "a.py", "_b.jpg"), "zip"))


def test_archive_with_hidden_data_inside_an_archive_must_be_unpacked():
    shutil.make_archive("all/1", "zip", folder_with("in", *PHOTOS))
    with pytest.raises(BadRecord, match=r"all\.tar/1\.zip.*unpack it"):
        read(packed("all", "tar"))


def test_tgz_archive_with_hidden_data_must_be_unpacked():
    archive = Path(packed(folder_with("in", *PHOTOS), "gztar")).rename("in.tgz")
    with pytest.raises(BadRecord, match="unpack it"):
        read(archive)


@pytest.mark.slow
@pytest.mark.parametrize("container", ["", "zip", "gztar"])
def test_markers_notes_and_named_outputs_are_skipped(container):
    folder = folder_with("in", "a.txt", "_rejected-m-00000.jsonl", *NO_DATA)
    assert read(packed(folder, container)) == ["a.txt"]


def test_hidden_file_is_not_confused_with_its_namesake_in_another_input():
    folder_with("one", "a.jpg", "_b.jpg")
    folder_with("two", "a.jpg", "_b.jpg")
    assert remedies("one", "two", "one/_*")[0] == ["two/**/_*.jpg"]


@pytest.mark.slow
def test_log_decides_which_files_of_a_delta_table_are_data():
    pytest.importorskip("deltalake").write_deltalake("table", pa.table({"id": [1]}))
    folder_with("table", "_copy.parquet", "_delta_log/_commit_1.json.tmp")
    assert Dataset.read("table").collect(runner="inline") == [{"id": 1}]


@pytest.mark.slow
def test_result_of_a_job_is_read_without_the_users_hidden_files():
    result = Job("numbers").run("range:2", output="out", runner="inline")
    folder_with("out", "_mine.csv")
    assert len(Job("again").run(result, runner="inline")) == 2


@pytest.mark.slow
@pytest.mark.parametrize("container", ["", "zip"])
def test_stored_job_of_an_earlier_plan_version_skips_hidden_data_files(container, monkeypatch):
    monkeypatch.setattr(plan_version, "LATEST", 4)
    path = packed(folder_with("in", *PHOTOS), container)
    assert len(Job("read", input_format="whole").run(path, runner="inline")) == 2


@pytest.mark.parametrize("prefix", ["", "file://"])
def test_caret_negates_in_a_glob_except_in_stored_jobs(prefix, monkeypatch):
    folder_with("in", "a.txt", "b.txt", "^c.txt", "_SUCCESS", "_d.txt")
    assert read(f"{prefix}in/[^_b]*") == ["^c.txt", "a.txt"]
    assert read(f"{prefix}in/[b^]*") == ["^c.txt", "b.txt"]
    monkeypatch.setattr(plan_version, "LATEST", 5)
    assert read(f"{prefix}in/[^b]*") == ["^c.txt", "b.txt"]


PAGES = ["a.md", "blog/b.md"]
POSTS = ["_posts/2024/c.md", "blog/_old/d.md"]
WORK = [
    *(f"{folder}/e.md" for folder in ("__pycache__", "__MACOSX", "_build", "_temporary", "_out")),
    *("_out/_SUCCESS", "done/_SUCCESS", "done/_extra/e.md", "_css/e.css", "_posts/.e.md"),
]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("given", "visible", "hidden"),
    [
        ("in", PAGES, POSTS),
        ("file://in/", PAGES, POSTS),
        ("in/**/*.md", PAGES, POSTS),
        ("in/b*/", PAGES[1:], POSTS[1:]),
        ("in.zip", PAGES, POSTS),
    ],
)
def test_error_gives_globs_that_read_a_hidden_folder_or_leave_it_out(given, visible, hidden):
    packed(folder_with("in", *PAGES, *POSTS, *WORK), "zip")
    including, excluding = remedies(given)
    assert read(excluding) == visible
    assert read(excluding if "zip" in given else given, *including) == sorted(visible + hidden)


@pytest.mark.parametrize("container", ["", "zip"])
def test_work_folders_are_skipped_and_so_are_all_hidden_folders_in_stored_jobs(
    container, monkeypatch
):
    assert read(packed(folder_with("in", *PAGES, *WORK), container)) == PAGES
    monkeypatch.setattr(plan_version, "LATEST", 5)
    assert read(packed(folder_with("in", *POSTS), container)) == PAGES


@pytest.mark.parametrize("hidden", ["_posts/b.md", "_posts/2024/b.md", "blog/_old/b.md"])
def test_glob_at_a_url_does_not_skip_a_hidden_folder_with_data(hidden, tmp_path):
    memory = pytest.importorskip("fsspec").filesystem("memory")
    site = f"memory://{tmp_path.name}"
    memory.pipe({f"{site}/{name}": b"x" for name in ("a.md", hidden)})
    try:
        with pytest.raises(JobError, match=hidden):
            read(f"{site}/*")
        assert read(f"{site}/a*") == ["x"]
    finally:
        memory.rm(site, recursive=True)


@pytest.mark.parametrize("container", ["", "zip"])
def test_description_does_not_make_hidden_files_look_like_data(container):
    folder_with("in", "README.md", "_docs/x.md", "datapackage.json", "_schema.json")
    with pytest.raises(JobError, match="may be data"):
        read(packed("in", container))
    Path("in/a.csv").write_text("km\n1\n")
    assert Dataset.read(packed("in", container)).collect(runner="inline") == [{"km": 1}]


def test_description_beside_archives_is_skipped():
    Path(folder_with("2024", "a.csv"), "a.csv").write_text("km\n1\n")
    shutil.move(packed("2024", "zip"), folder_with("in", "README.md"))
    assert Dataset.read("in").collect(runner="inline") == [{"km": 1}]
