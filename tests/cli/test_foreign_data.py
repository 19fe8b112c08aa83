"""Cleanups delete only the data that the product has written, not a user's data beside it."""

import gc
import io
import os
import subprocess
import sys
import tempfile
from pathlib import Path
from types import SimpleNamespace

import pytest

from dynamo import files
from dynamo.backup import maintenance
from dynamo.backup.lock import locked
from dynamo.disk.engines import default_engine, open_disk
from dynamo.files.catalog import parts
from dynamo.files.catalog.collector import GarbageCollector
from dynamo.foreign import _report_counter
from dynamo.system import atomic
from examples import wordcount
from mapreduce import Cluster, Items, Job
from mapreduce.cluster import records
from mapreduce.cluster.consensus.raftlog import RaftLog
from mapreduce.cluster.launch import cluster_keys, worker_counts
from mapreduce.cluster.launch.cluster_processes import ClusterProcesses
from mapreduce.cluster.launch.loopback import write_config
from mapreduce.data import merging
from mapreduce.data.outputs import open_output
from mapreduce.data.outputs.tree import TreeOutput
from mapreduce.engine.plan import store_keys
from mapreduce.engine.plan.specs import SideFile
from mapreduce.engine.processes import sandbox, scratch
from mapreduce.engine.runs import piece_deletion
from mapreduce.engine.shuffle.spill_files import Runs
from mapreduce.engine.usercode.shipping.sidefiles import SideFiles
from mapreduce.errors import JobError, JobFailed, OutputExists
from mapreduce.features.environments import installations
from mapreduce.features.reuse.cluster import eviction
from mapreduce.features.reuse.local.cache_folder import CacheFolder, Limits
from mapreduce.jsonwire import execution
from mapreduce.jsonwire.files import make_var
from mapreduce.runners.cluster import attended, input_copies
from mapreduce.runners.local.folderstore import FolderStore
from mapreduce.runners.local.packstore import PackStore
from tests.cli.conftest import done
from tests.dynamo.backup.stores import back_up, local
from tests.mapreduce.specs import job_spec


@pytest.fixture(autouse=True)
def in_temporary_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


@pytest.fixture
def reported(caplog):
    """Return a function that lists the foreign names that cleanups have warned about."""
    _report_counter.cache_clear()
    return lambda: [record.args[1] for record in caplog.records if record.name == "dynamo.cleanup"]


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


@pytest.mark.max_cases(slow=1)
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


@pytest.mark.max_cases(slow=1)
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
        assert "contains merged.csv" in done(mapreduce("rm", "wordcount", "--output")).stderr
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


@pytest.mark.slow
def test_commit_keeps_the_temporary_files_of_hadoop(caplog):
    caplog.set_level("INFO", "mapreduce.outputs")
    create("out/_temporary/0/attempt_1/part-00000", "out/_temporary/map-00000.1-0a1b2c3d")
    job = Job("copy", mapper=lambda word: [(word, 1)], overwrite=True)
    job.run(Items(["a"]), output="out", runner="inline")
    assert [path.name for path in Path("out/_temporary").iterdir()] == ["0"]
    assert "_temporary keeps '0'" in caplog.text


def test_scratch_and_library_cleanups_keep_other_folders(reported):
    abandoned, lock = scratch.create(".")
    os.close(lock)
    create(f"{abandoned}/spill", "mapreduce-scratch-notes/a", "old/library.py", "old.used")
    create("wheels/a")
    for path in Path().iterdir():
        os.utime(path, (0, 0))
    installations.trim(Path())
    assert local_files() == ["mapreduce-scratch-notes/a", "wheels/a"]
    assert reported() == ["wheels"]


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


@pytest.mark.slow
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


def test_piece_cleanups_keep_application_keys(store, reported):
    run = "wc-1a2b3c4d"
    foreign = ["piece:cache:7", "piece:deleting:rook", "piece:dropping:rook", "piece:{wc:1}:rook"]
    foreign += [f"job:{run}:owner", "rook:1", "piece:cache:entry:rook"]
    store.multi_put(dict.fromkeys(foreign, b"mine"))
    records.forget_latest_run(store, run)
    eviction.clear(store, lambda entry: True)
    piece_deletion.repeat_pending(store)
    assert [store.get(key).value for key in foreign] == [b"mine"] * len(foreign)
    kinds = "cache:entry", "deleting", "dropping"
    assert sorted(reported()) == [f"piece:{kind}:rook" for kind in kinds]


@pytest.mark.slow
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


@pytest.mark.parametrize("merged", [False, True])
@pytest.mark.parametrize("overwrite", [False, True])
def test_interrupted_commit_keeps_a_users_merged_file(monkeypatch, reported, merged, overwrite):
    job = Job("copy", mapper=lambda word: [(word, 1)], merged=merged, overwrite=overwrite)
    if overwrite:
        create("out/part-00007", "out/_SUCCESS")
    before = local_files()
    commit = TreeOutput.commit

    def stop_before_success(output, *arguments):
        commit(output, *arguments)
        output.remove("_SUCCESS")
        create("out/merged.csv")
        raise KeyboardInterrupt

    monkeypatch.setattr(TreeOutput, "commit", stop_before_success)
    with pytest.raises(KeyboardInterrupt):
        job.run(Items(["a"]), output="out", runner="inline")
    assert local_files() == sorted([*before, "out/merged.csv"])
    assert reported() == ["merged.csv"]


@pytest.mark.parametrize(
    "prefix",
    ["file:{", "file-meta:lease:", "file-meta:beat:", "file-meta:shared:", "file-meta:deleted:/"],
)
def test_collector_warns_once_about_foreign_keys(store, reported, prefix):
    foreign = [prefix + name for name in ("knight", "pawn", "rook")]
    collector = GarbageCollector(store, lease_s=0, keep_deleted_s=0)
    for key in foreign:
        store.put(key, b"mine")
        collector.collect()
    assert list(store.list("")) == foreign
    assert reported() == foreign[:1]


def test_local_cache_warns_about_foreign_files_unless_they_are_hidden(reported):
    cache = CacheFolder(Path("cache"), Limits())
    for name in (".DS_Store", "notes", "notes"):
        create(f"cache/{name}", f"cache/{'a' * 64}")
        cache.clear()
    assert local_files() == ["cache/.DS_Store", "cache/notes"]
    assert reported() == ["notes"]


@pytest.mark.parametrize("name", ["backups/1.json", "segments/a", "extents/a", "locks/a"])
def test_dropping_a_backup_warns_about_a_foreign_file(store, tmp_path, reported, name):
    put(store, "/a")
    folder = local(tmp_path)
    back_up(store, folder)
    create(name)
    with locked(folder) as confirm_lock:
        maintenance.drop(folder, folder.numbers(), confirm_lock)
    assert local_files() == [name]
    assert reported() == [name]


@pytest.mark.parametrize("path", ["values/notes", "values/0/notes"])
def test_starting_node_warns_about_a_foreign_value_file(reported, path):
    for _ in range(3):
        open_disk(Path(), default_engine(), node="n1", fsync=False, reserve_bytes=0).close()
        create(path)
    assert reported() == ["notes"]


def test_scratch_cleanup_does_not_follow_links():
    create("mine/a")
    folder, lock = scratch.create("tmp")
    create(f"{folder}/closed/spill")
    for link in ("link", "closed/link"):
        Path(folder, link).symlink_to(Path("mine").absolute())
    Path(folder, "closed").chmod(0)
    scratch.remove(folder)
    os.close(lock)
    assert not Path(folder).exists()
    assert local_files() == ["mine/a"]


@pytest.mark.parametrize(("kind", "path"), [("local", "words"), ("store", "/words")])
def test_forgetting_side_files_deletes_only_the_fetched_copies(store, kind, path):
    foreign = ["files-mine/words", "words"]
    create(*foreign)
    put(store, "/words")
    spec = job_spec(files=(SideFile(name="words", path=path),))
    side_files = SideFiles(spec, "wc-1a2b3c4d", kind, store, Path())
    assert side_files.find("words").read_text() == "mine\n"
    side_files.forget()
    assert local_files() == foreign


def test_merge_keeps_the_files_beside_its_folder(tmp_path, monkeypatch):
    foreign = ["0", "mapreduce-merged-mine/0"]
    create(*foreign)
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    inputs = [merging.Sorted("part", lambda: iter([("a", 1)]))] * (merging.MAX_OPEN_FILES + 1)
    pairs = merging.merged(inputs, merging.detect_sort_key(inputs))
    next(pairs)
    assert len(local_files()) > len(foreign)
    assert len(list(pairs)) == len(inputs) - 1
    assert local_files() == foreign


@pytest.mark.parametrize("store_class", [FolderStore, PackStore])
def test_local_store_deletes_only_the_files_of_its_keys(store_class):
    store = store_class("store")
    keys = ["colour", store_keys.block("wc-1a2b3c4d.1", 0, 0, 1, 0, 0)]
    store.multi_put(dict.fromkeys(keys, b"value"))
    foreign = sorted({str(Path(path).with_name("colour")) for path in local_files()})
    create(*foreign)
    store.multi_delete({*keys, *store.list("")})
    assert local_files() == foreign


@pytest.mark.slow
def test_multiprocessing_cleanup_keeps_the_folders_of_other_programs(tmp_path):
    create("pymp-mine/listener")
    program = f"""if True:
        import multiprocessing.util, os
        from mapreduce.engine.usercode.isolation import pools
        os.environ["TMPDIR"] = {str(tmp_path)!r}
        print(multiprocessing.util.get_temp_dir(), end="", flush=True)
        pools.remove_leftovers()
        os._exit(0)
    """
    own_folder = subprocess.check_output([sys.executable, "-c", program], text=True)
    assert not Path(own_folder).exists()
    assert local_files() == ["pymp-mine/listener"]


@pytest.mark.parametrize("name", ["my-notes.json", "worker-notes.json"])
def test_stopping_a_cluster_deletes_only_its_records(tmp_path, reported, name):
    config = write_config(tmp_path)
    run = config.data / "run"
    create(run / name, run / "node-n1.json", run / "workers.json", run / "workers.json.bak")
    (run / "worker-retired.json").write_text(f'{{"pid": {1 << 30}, "started": "0"}}')
    ClusterProcesses(config).down(print)
    worker_counts.forget(config, None)
    assert {path.name for path in run.iterdir()} == {name, "lock", "workers.json.bak"}
    assert reported() == [name]


def test_raft_log_keeps_other_files_in_the_masters_folder():
    foreign = ["m1/notes.new", "m1/raft.journal.bak"]
    create(*foreign, "m1/raft.journal.meta", "m1/raft.new")
    RaftLog(Path("m1"))._destroy()
    assert local_files() == sorted([*foreign, "m1/raft.journal"])


def test_sandbox_cleanup_keeps_the_files_beside_its_folder(tmp_path, monkeypatch):
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    with sandbox.home() as folder:
        create(f"{folder}/task/spill", f"{folder}-mine/a")
    assert local_files() == [f"{Path(folder).name}-mine/a"]
