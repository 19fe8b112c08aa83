"""Symbolic links in an input folder are followed or reported, and no folder is read twice."""

import pytest

from dynamo.store import MemoryStore
from mapreduce import Dataset
from mapreduce.data import inputs
from mapreduce.data.inputs import publishing
from mapreduce.errors import JobError
from mapreduce.runners.cluster import local_inputs

FORMS = ["{}", "{}/**", "{}/*/*.txt", "{}/**/*.txt", "file://{}", "file://{}/**/*.txt"]


@pytest.fixture
def logs(tmp_path):
    for folder in ("logs/may", "elsewhere"):
        (tmp_path / folder).mkdir(parents=True)
        (tmp_path / folder / "1.txt").write_text("line\n")
    (tmp_path / "logs/june").symlink_to(tmp_path / "elsewhere")
    return tmp_path / "logs"


def found(*paths):
    specs = [inputs.InputSpec(path) for path in paths]
    splits = inputs.plan("local", specs, MemoryStore(), split_bytes=100)
    return [part.path.partition("/logs/")[2] for split in splits for part in split.slices]


@pytest.mark.parametrize("form", FORMS)
def test_linked_folders_and_files_are_read(logs, form):
    (logs.parent / "single").write_text("line\n")
    (logs / "may/2.txt").symlink_to("../../single")
    assert found(form.format(logs)) == ["june/1.txt", "may/1.txt", "may/2.txt"]


@pytest.mark.parametrize("form", FORMS)
def test_symlink_aliases_and_cycles_do_not_duplicate_files(logs, form):
    (logs / "latest").symlink_to("may")
    (logs / "may/all").symlink_to("..")
    (logs / "june/back").symlink_to(logs)
    assert found(form.format(logs)) == ["june/1.txt", "may/1.txt"]


@pytest.mark.parametrize("scheme", ["", "file://"])
def test_a_linked_folder_that_is_also_an_input_is_read_once(logs, scheme):
    both = f"{scheme}{logs}", f"{scheme}{logs.parent}/elsewhere"
    assert found(*both) == ["june/1.txt", "may/1.txt"]


def test_a_folder_that_is_named_by_its_path_and_by_its_url_is_read_once(logs):
    assert found(str(logs), f"file://{logs}") == ["june/1.txt", "may/1.txt"]


@pytest.mark.parametrize("target", ["../unmounted", "july", ".."])
def test_a_link_that_cannot_be_followed_is_refused_unless_it_is_hidden(logs, target):
    (logs / ".july").symlink_to(target)
    assert len(found(str(logs))) == 2
    (logs / "july").symlink_to(target)
    with pytest.raises(JobError, match=f"the link '.*/july' leads to '{target}'"):
        found(str(logs))


def test_a_file_system_that_follows_no_links_reports_them(logs):
    # Earlier fsspec versions repeat the folder in the path of a chained dir:// URL.
    pytest.importorskip("fsspec", "2026.9")
    with pytest.raises(JobError, match="june' is a link"):
        found(f"dir://logs::file://{logs.parent}")


@pytest.fixture
def sales(tmp_path):
    """A table in which `year=current` and `month=last` are links to partitions."""
    for number, folder in enumerate(["year=1/month=12", "year=2/month=1", "year=2/month=2"]):
        (tmp_path / folder).mkdir(parents=True)
        (tmp_path / folder / "a.jsonl").write_text(f'{{"id": {number}}}\n')
    (tmp_path / "year=current").symlink_to("year=2")
    (tmp_path / "year=2/month=last").symlink_to("month=2")
    (tmp_path / "newest").symlink_to("year=2/month=2")
    return tmp_path


@pytest.mark.max_cases(quick=5)
@pytest.mark.parametrize("scheme", ["", "file://"])
@pytest.mark.parametrize(
    ("partitions", "rows"),
    [
        ({}, [(0, 1, 12), (1, 2, 1), (2, 2, 2)]),
        ({"year": 2}, [(1, 2, 1), (2, 2, 2)]),
        ({"year": "current"}, [(1, "current", 1), (2, "current", 2)]),
        ({"year": "current", "month": "last"}, [(2, "current", "last")]),
        ({"month": [2, "last"]}, [(2, 2, 2)]),
    ],
)
def test_partition_filter_can_choose_a_link(sales, scheme, partitions, rows):
    read = Dataset.read(f"{scheme}{sales}", partitions=partitions).collect(runner="inline")
    assert [(row["id"], row["year"], row["month"]) for row in read] == rows


def test_upload_is_refused_if_the_partition_filter_chooses_a_link(sales):
    def check(folder):
        spec = inputs.InputSpec(str(sales), partitions=(("year", (folder,)),))
        local_inputs.check_partition_links(spec)

    check("year=2")
    with pytest.raises(JobError, match=r"year=current.*not uploaded.*year=2"):
        check("year=current")


def test_links_to_partitions_of_a_half_published_output_are_refused(sales, monkeypatch):
    monkeypatch.setattr(publishing, "WAIT_S", 0)
    (sales / "_PUBLISHING").touch()
    (view := sales / "view").mkdir()
    (view / "year=1").symlink_to(sales / "year=1")
    with pytest.raises(JobError, match="is publishing its output"):
        found(str(view))
