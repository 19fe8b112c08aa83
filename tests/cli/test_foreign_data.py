"""Cleanups delete only the data that the product has written, not a user's data beside it."""

import gc
import io
import os
import tempfile
from pathlib import Path
from types import SimpleNamespace

import pytest

from dynamo import atomic, files
from dynamo.disk.engines import default_engine, open_disk
from dynamo.files.catalog import parts
from examples import wordcount
from mapreduce import Cluster, Items, Job
from mapreduce.cluster import records
from mapreduce.cluster.launch import cluster_keys
from mapreduce.data.outputs import open_output
from mapreduce.engine.plan.specs import SideFile
from mapreduce.engine.processes import scratch
from mapreduce.engine.runs import piece_deletion
from mapreduce.engine.shuffle.runs import Runs
from mapreduce.errors import JobError, JobFailed, OutputExists
from mapreduce.features.environments import installations
from mapreduce.features.reuse.cluster import eviction
from mapreduce.runners.cluster import attended, input_copies
from mapreduce.runners.jsonwire import execution
from mapreduce.runners.jsonwire.files import make_var
from tests.cli.conftest import done
from tests.mapreduce.specs import job_spec


@pytest.fixture(autouse=True)
def in_temporary_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def create(*paths):
    for path in map(Path, paths):
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text("mine\n")


def local_files():
    return sorted(str(path) for path in Path().rglob("*") if path.is_file())


def put(store, *paths):
    for path in paths:
        files.write(store, path, io.BytesIO(b"mine\n"))


@pytest.mark.parametrize(
    ("folder", "link"), [("var/n1", ""), ("var/a/b/n1", ""), ("disk/n1", "var"), ("disk", "var/n1")]
)
def test_json_master_refuses_a_folder_with_a_node(folder, link):
    Path(folder).mkdir(parents=True)
    open_disk(Path(folder), default_engine(), node="n1", fsync=False, reserve_bytes=0).close()
    if link:
        Path(link).parent.mkdir(exist_ok=True)
        Path(link).symlink_to(Path("disk").absolute())
    before = local_files()
    with pytest.raises(JobError, match="contains a cluster's data"):
        make_var()
    assert local_files() == before


def test_json_master_refuses_a_raft_log_but_deletes_other_contents():
    create("var/job-0/000001.log", "var/log/CURRENT", "var/m1/raft.journal")
    with pytest.raises(JobError, match="var/m1 contains a cluster's data"):
        make_var()
    Path("var/m1/raft.journal").unlink()
    make_var()
    assert local_files() == []


def test_deleting_uploads_keeps_other_files(store):
    foreign = ["/uploads/0123456789abcdef", "/uploads/2026/a.txt", "/uploads/lists/guests.txt"]
    put(store, *foreign)
    create("books/emma.txt")
    input_copies.upload(store, input_copies.find(store, ["books", "books/*"]))
    assert input_copies.delete_unused(store, []) == 1
    assert files.paths_under(store, "/uploads") == foreign
    assert input_copies.first_foreign(store) == foreign[0]


@pytest.mark.slow
@pytest.mark.parametrize("foreign", [["_SUCCESS", "part-00000"], ["part-00000"], []])
def test_removing_a_job_keeps_the_output_of_another_program(config, mapreduce, foreign):
    folder = f"/out/{len(foreign)}"
    paths = [f"{folder}/{name}" for name in foreign]
    done(mapreduce("submit", wordcount.__file__, "/texts", "-o", folder, "--reducers", 1))
    with Cluster(config.path) as cluster:
        files.remove(cluster.store, f"{folder}/_SUCCESS")
        put(cluster.store, f"{folder}/README", *paths)
        if "_SUCCESS" in foreign:
            assert "another program has written" in done(mapreduce("output", "wordcount")).stderr
        removal = done(mapreduce("rm", "wordcount", "--output"))
        assert files.paths_under(cluster.store, folder) == [f"{folder}/README", *paths]
    assert ("are kept" in removal.stderr) == bool(foreign)


@pytest.mark.slow
@pytest.mark.parametrize("flags", [[], ["--merged"]])
def test_removing_a_job_keeps_a_merged_file_of_the_user(config, mapreduce, flags):
    folder = f"/out/merged{len(flags)}"
    foreign = [f"{folder}/{name}" for name in ("merged.csv", "part-00001.bak", "part-list.txt")]
    submit = ["submit", wordcount.__file__, "/texts", "-o", folder, "--replace", *flags]
    done(mapreduce(*submit))
    with Cluster(config.path) as cluster:
        put(cluster.store, *foreign[1:])
        done(mapreduce(*submit))
        put(cluster.store, foreign[0])
        assert "keeps merged.csv" in done(mapreduce("rm", "wordcount", "--output")).stderr
        assert files.paths_under(cluster.store, folder) == foreign


def test_removing_a_job_keeps_the_files_beside_its_side_files_and_steps(store):
    run = "wc-1a2b3c4d"
    side_file = f"/_jobs/{run}/files/stop"
    foreign = ["/_jobs/notes", f"{records.work_folder(run)}-copy/part-00000", "/shared/words"]
    put(store, side_file, f"{records.work_folder(run)}/1/part-00000", *foreign)
    sides = SideFile(name="stop", path=side_file), SideFile(name="words", path="/shared/words")
    record = records.started(records.create(store, job_spec(files=sides), b"code"), run)
    records.remove(store, record, with_output=False)
    assert list(store.list("")) == sorted(foreign)


def test_commit_keeps_the_temporary_files_of_hadoop(caplog):
    caplog.set_level("INFO", "mapreduce.outputs")
    create("out/_temporary/0/attempt_1/part-00000", "out/_temporary/map-00000.1-0a1b2c3d")
    job = Job("copy", mapper=lambda word: [(word, 1)], overwrite=True)
    job.run(Items(["a"]), output="out", runner="inline")
    assert [path.name for path in Path("out/_temporary").iterdir()] == ["0"]
    assert "_temporary keeps '0'" in caplog.text


def test_scratch_and_library_cleanups_keep_other_folders():
    abandoned, lock = scratch.create(".")
    os.close(lock)
    create(f"{abandoned}/spill", "mapreduce-scratch-notes/a", "old/library.py", "old.used")
    for path in Path().iterdir():
        os.utime(path, (0, 0))
    installations.trim(Path())
    assert local_files() == ["mapreduce-scratch-notes/a"]


def test_dropping_a_multipart_upload_keeps_other_files(store, caplog):
    folder = f"/bucket/{parts.FOLDER}/{parts.new_id()}/"
    put(store, *(folder + name for name in (parts.RECORD, "00001", "notes")))
    parts.drop(store, folder)
    assert files.paths_under(store, "/bucket") == [folder + "notes"]
    assert "notes' is not a part" in caplog.text


def test_creating_keys_keeps_the_rules_in_gitignore():
    create("keys/.gitignore")
    for _ in range(2):
        cluster_keys.create(Path("keys"), "dynamo")
    assert Path("keys/.gitignore").read_text() == "mine\n*\n"


@pytest.mark.parametrize("output", ["{}/out", "local://{}/out"])
def test_commit_keeps_a_part_that_appeared_during_the_job(tmp_path, output):
    def intrude(word):
        create(tmp_path / "out/part-00000")
        yield word, 1

    job = Job("copy", mapper=intrude)
    with pytest.raises(JobFailed, match="part-00000' exists already"):
        job.run(Items(["a"]), output=output.format(tmp_path), runner="inline")
    assert local_files() == ["out/part-00000"]
    assert Path("out/part-00000").read_text() == "mine\n"


def test_part_in_the_store_is_foreign_unless_a_commit_has_begun(store):
    put(store, "/out/part-00001")
    folder = open_output("store", "/out", store)
    folder.check_unused(["part-00000"])
    with pytest.raises(OutputExists, match="/out/part-00001"):
        folder.check_unused(["part-00000", "part-00001"])
    folder.mark()
    folder.check_unused(["part-00001"])


def test_piece_cleanups_keep_application_keys(store):
    run = "wc-1a2b3c4d"
    foreign = ["piece:cache:7", "piece:deleting:rook", "piece:dropping:rook", "piece:{wc:1}:rook"]
    foreign += [f"job:{run}:owner", "rook:1"]
    store.multi_put(dict.fromkeys(foreign, b"mine"))
    records.forget_latest_run(store, run)
    eviction.clear(store, lambda entry: True)
    piece_deletion.repeat_pending(store)
    assert [store.get(key).value for key in foreign] == [b"mine"] * len(foreign)


def test_local_jobs_keep_the_files_beside_their_temporary_folders(tmp_path, monkeypatch):
    foreign = ["mapreduce-out-mine/part-00000", "out/_backup-mine/part-00000"]
    create(*foreign)
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    job = Job("copy", mapper=lambda word: [(word, 1)], overwrite=True)
    for output in (None, "out", "out"):
        job.run(Items(["a"]), output=output, runner="inline")
    gc.collect()
    assert local_files() == sorted([*foreign, "out/_SUCCESS", "out/part-00000"])


def test_deleting_a_temporary_result_keeps_the_folders_beside_it(store):
    folder = "/tmp/mapreduce/wc-1a2b3c4d"
    put(store, f"{folder}/part-00000", f"{folder}-copy/part-00000")
    attended._remove_files(SimpleNamespace(store=store), folder, os.getpid())
    assert files.paths_under(store, "/tmp") == [f"{folder}-copy/part-00000"]


def test_spills_and_partial_files_leave_similar_names_alone():
    foreign = [".worker-mine/a", "out/.a.partial", "runs-mine/run-00000"]
    create(*foreign)
    spills = Runs(Path())
    spills._store_run([])
    spills.close()
    for replacing in (atomic.replacing, execution.scratch):
        with replacing(Path("out/a")) as partial:
            create(partial)
    assert local_files() == sorted([*foreign, "out/a"])
