"""The "files" format reads each input file as an item, and writes each item as a file."""

import gzip
import json
import tempfile
from pathlib import Path

import pytest

from mapreduce import Cluster, Dataset, Executable, Job
from mapreduce.errors import JobError, JobFailed

pytestmark = pytest.mark.slow

SCANS = {"a.zip": b"no zip", "b.gz": gzip.compress(b"b"), "k=1/c 20240501.raw": b"c", "x/y/z": b""}


@pytest.fixture(autouse=True)
def scans(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    put("scans", SCANS)
    return Dataset.read("scans", format="files")


def put(folder, contents):
    for name, data in contents.items():
        Path(folder, name).parent.mkdir(parents=True, exist_ok=True)
        Path(folder, name).write_bytes(data)


def tree(folder):
    paths = (one for one in Path(folder).rglob("*") if one.name not in ("_SUCCESS", "_FILES"))
    return {str(one.relative_to(folder)): one.read_bytes() for one in paths if one.is_file()}


def write(items, output="out", **options):
    items = items if isinstance(items, Dataset) else Dataset.from_items(items)
    return items.write(output, format="files", **{"runner": "inline", "overwrite": True, **options})


def loaded(item):
    return item[0], item[1].read_bytes()


def test_task_receives_exact_temporary_copies_of_input_files(scans):
    def spoil(item):
        data = item[1].read_bytes()
        item[1].write_text("spoilt")
        return item[0], data, str(item[1])

    found = scans.map(spoil).collect(runner="inline")
    assert {name: data for name, data, _ in found} == SCANS == tree("scans")
    for name, _, copy in found:
        assert Path(copy).name == Path(name).name and not Path(copy).parent.exists()


@pytest.mark.parametrize(("given", "name"), [("scans/x/y/z", "z"), ("scans/x/*/z", "y/z")])
def test_file_item_name_begins_at_first_wildcard_of_input_path(given, name):
    assert Dataset.read(given, format="files").map(loaded).take(2, runner="inline") == [(name, b"")]


def test_passing_input_file_path_out_of_its_task_is_refused(scans):
    for leaving in scans, scans.repartition(1).map(loaded):
        with pytest.raises(JobError, match="read_bytes"):
            leaving.collect(runner="inline")


def test_files_output_can_be_iterated_and_used_as_input(scans):
    result = write(scans)
    assert tree("out") == dict(iter(result)) == SCANS and len(result) == len(SCANS)
    assert dict(Dataset.read(result).map(loaded).collect(runner="inline")) == SCANS
    with pytest.raises(JobError, match="hidden file '_1"):
        Dataset.read(write([("_1.jpg", b""), ("2.jpg", b"")])).count(runner="inline")


def test_yielded_file_is_read_before_the_generator_resumes():
    def pages(_):
        with tempfile.TemporaryDirectory() as folder:
            for name in "abc":
                Path(folder, "page").write_text(name)
                yield name, Path(folder, "page")

    write(Dataset.range(1).flat_map(pages))
    assert tree("out") == {"a": b"a", "b": b"b", "c": b"c"}


def test_files_and_part_outputs_overwrite_each_other_and_keep_hidden_files():
    write([("a/b", b"1"), ("c", b"2"), ("d/_e", b"")])
    put("out", mine := {"d/.notes": b"mine"})
    write([("a", b"3"), ("c/b", b"4")])
    assert tree("out") == {"a": b"3", "c/b": b"4", **mine}
    write([], "other")
    write([("a/b", b"")], "other")
    Dataset.range(1).write("other", overwrite=True, runner="inline")
    assert sorted(one.name for one in Path("other").iterdir()) == ["_SUCCESS", "part-00000"]
    write([("z", b"")], "other")
    assert tree("other") == {"z": b""}


@pytest.mark.parametrize(
    ("names", "error"),
    [
        (["a", "a"], "2 items have the name 'a'"),
        (["a", "a/b"], "both a file and a folder"),
        *(([name], "in its way") for name in (".git/x", ".git", ".git/x/y")),
        *(([name], "can't name") for name in ("../a", "a//b", "_FILES", "_names", "x" * 256, 7)),
    ],
)
def test_invalid_output_file_name_fails_and_keeps_old_output(names, error):
    write([("old", b"old")])
    put("out", {".git/x": b"mine"})
    with pytest.raises((JobError, JobFailed), match=error):
        write([(name, b"new") for name in names])
    assert tree("out") == {"old": b"old", ".git/x": b"mine"}


def test_rewriting_input_fails_if_another_job_replaced_it_meanwhile():
    def meanwhile(item):
        write([("a", b"newer")])
        return item

    write([("a", b"old")])
    with pytest.raises((JobError, JobFailed), match="since this job read it"):
        write(Dataset.read("out", format="files").map(meanwhile))
    assert tree("out") == {"a": b"newer"}


@pytest.mark.parametrize("name", ["part-00000", "a/mine.png"])
def test_overwrite_refuses_folder_with_file_that_no_job_wrote(name):
    write([("a/b", b"")])
    put("out", {name: b"mine"})
    with pytest.raises(JobError, match=name):
        write([])
    assert tree("out") == {"a/b": b"", name: b"mine"}


def test_edited_file_list_cannot_delete_files_outside_the_output():
    write([])
    Path("out/.link").symlink_to("../scans")
    Path("out/_FILES").write_text(json.dumps({"files of a job": ["../scans/b.gz", ".link/a.zip"]}))
    write([])
    assert tree("scans") == SCANS


@pytest.mark.parametrize(
    "options",
    [
        {"append": True, "overwrite": False},
        {"partition_by": "k"},
        {"merged": True},
        {"files": 2},
        {"file_size": "1MB"},
        {"outputs": {"log": "text"}},
        {"output": "memory://out"},
    ],
)
def test_options_incompatible_with_files_format_are_refused_early(options):
    with pytest.raises(JobError, match="files"):
        write(Dataset.range(1).map(lambda number: 1 / number), **options)


def test_executable_with_files_format_fails_and_suggests_whole_format():
    with pytest.raises(JobError, match="use the format `whole`"):
        Job("cat", mapper=Executable("cat"), input_format="files", inputs="scans")


def test_string_as_file_content_is_refused():
    with pytest.raises(JobError, match=r"text\.encode\(\)"):
        write([("a", "scans/a.zip")])


def test_reused_output_files_keep_their_names_and_modification_times(scans):
    write(scans, reuse=True, task_per_file=True)
    written = Path("out/b.gz").stat().st_mtime_ns
    put("scans", {"0": b"first", "a.zip": b"NO ZIP"})
    Path("scans/x/y/z").unlink()
    result = write(scans, reuse=True, task_per_file=True)
    assert result.summary["steps"][0]["map"]["reused"] == 2
    assert tree("out") == tree("scans") and not Path("out/x").exists()
    assert Path("out/b.gz").stat().st_mtime_ns == written < Path("out/a.zip").stat().st_mtime_ns


def test_change_to_file_returned_by_path_prevents_reuse():
    for data in b"old", b"new":
        Path("source").write_bytes(data)
        write([("copy", Path("source").absolute())], reuse=True)
        assert tree("out") == {"copy": data}


# Hidden input files and invalid paths ------------------------------------------------------------

HIDDEN = ["_SUCCESS", "._b.raw", "_rejected-m-00000.jsonl", "_temporary/_a.raw", "x/_DSC1.raw"]


@pytest.mark.long
def test_cluster_refuses_to_skip_hidden_data_files_in_uploads_and_store(common_cluster):
    put("scans", dict.fromkeys(HIDDEN, b"1"))
    copy = Job("copy", input_format="files", output_format="files", overwrite=True)
    with Cluster(common_cluster.path) as cluster:
        with pytest.raises(JobError, match=r"x/_DSC1\.raw"):
            copy.run("scans", output="/a", cluster=cluster)
        assert dict(iter(copy.run("scans/**/[!_]*", output="/a", cluster=cluster))) == SCANS
        copy.run("scans", "scans/x/_*", output="/a", cluster=cluster)
        with pytest.raises(JobError, match=r"has '_DSC1\.raw'"):
            copy.run("/a", output="/b", cluster=cluster)
        assert len(copy.run("/a", "/a/**/_*.raw", output="/b", cluster=cluster)) == len(SCANS) + 1


def test_non_utf8_file_name_is_refused_before_any_task_runs(scans):
    put("scans", {"caf\udce9.txt": b""})
    with pytest.raises(JobError, match=r"caf.*not valid UTF-8.*rename"):
        write(scans, runner="local")


def test_folder_as_file_content_is_refused(scans):
    with pytest.raises(JobError, match=r"is a folder.*flat_map"):
        write(scans.map(lambda item: (item[0], item[1].parent)))
