"""Tests that files and jobs work in any thread, after the main thread has ended, and in a fork."""

import gc
import os
import threading
from concurrent.futures import ThreadPoolExecutor
from textwrap import indent
from uuid import uuid4

import pytest

from dynamo import Client, files
from tests.dynamo.file_system.file_systems import in_memory, local_contents
from tests.dynamo.net.client.programs import run
from tests.support import lengths
from tests.support.paths import ROOT
from tests.support.waiting import DEADLINE_S, wait_until

LARGE = os.urandom(1 << 10) * (13 << 10)
OPEN = """
import fsspec
fs = fsspec.filesystem("dynamo", config=config)
"""
ENDINGS = {
    "thread": "threading.Thread(target=lambda: (threading.main_thread().join(), late())).start()",
    "atexit": "atexit.register(late)",
}


@pytest.fixture
def fs(common_cluster):
    addresses = list(common_cluster.node_addresses.values())
    with Client(addresses, key=common_cluster.client_key) as store:
        yield in_memory(store)


@pytest.fixture
def run_program(common_cluster, tmp_path, monkeypatch):
    """Return a function that runs a program in `tmp_path`, and checks that it ends silently."""
    monkeypatch.chdir(tmp_path)

    def run_program(program, top=""):
        start = "import atexit, os, sys, threading\nconfig, top = sys.argv[1:]\n"
        code, _, errors = run(start + program, common_cluster.path, top)
        assert not (code or errors), errors

    return run_program


def at_the_end(body, ending="thread"):
    return f"def late():\n{indent(body, '    ')}\n{ENDINGS[ending]}\n"


@pytest.mark.max_cases(slow=1)
@pytest.mark.slow
@pytest.mark.parametrize("ending", ENDINGS)
def test_files_work_after_the_main_thread_has_ended(fs, run_program, tmp_path, ending):
    top = f"/{uuid4().hex}"
    fs.pipe({f"{top}/old/large": LARGE, f"{top}/old/a": b"a", f"{top}/gone/a": b""})
    fs.pipe(f"{top}/gone/b", b"")
    work = """
fs.pipe(f"{top}/old/twice", fs.cat(f"{top}/old/large") * 2)
fs.mv(f"{top}/old", f"{top}/new", recursive=True)
fs.rm(f"{top}/gone", recursive=True)
fs.get(top, "copy", recursive=True)
"""
    run_program(OPEN + at_the_end(work, ending), top)
    expected = {"/new/a": b"a", "/new/large": LARGE, "/new/twice": LARGE * 2}
    assert local_contents(tmp_path / "copy") == expected


@pytest.mark.slow
def test_store_can_be_imported_after_the_main_thread_has_ended(run_program):
    work = """
import io
from dynamo import files
from dynamo.store import MemoryStore
store = MemoryStore()
files.write(store, "/a", io.BytesIO(bytes(9 << 20)))
assert b"".join(files.read(store, "/a")) == bytes(9 << 20)
"""
    run_program(at_the_end(work))


@pytest.mark.max_cases(slow=1)
@pytest.mark.slow
@pytest.mark.parametrize("runner", ["inline", "local", "cluster"])
def test_job_runs_after_the_main_thread_has_ended(run_program, runner):
    work = f"""
os.environ["DYNAMO_CONFIG"] = config
Dataset.from_items(["a", "b"]).write(top, runner="{runner}")
assert len(list(Dataset.read(top).iter_batches(1, runner="{runner}"))) == 2
"""
    output = f"/{uuid4().hex}" if runner == "cluster" else "out"
    run_program("from mapreduce import Dataset\n" + at_the_end(work), output)


@pytest.mark.slow
def test_submitted_hadoop_job_outlasts_the_main_thread(run_program, tmp_path):
    (tmp_path / "book").write_text("to be\n")
    run_program("""
from mapreduce import hadoop
job = hadoop.Job("late", runner="local")
job.add_input_path("book")
job.set_output_path("out")
job.submit()
""")
    written = local_contents(tmp_path / "out")
    assert "/_SUCCESS" in written
    assert b"0\tto be\n" in written.values()


@pytest.mark.max_cases(slow=1)
@pytest.mark.slow
@pytest.mark.parametrize("is_daemon", [False, True])
def test_file_that_a_thread_drops_is_written_before_exit(fs, run_program, is_daemon):
    path = f"/{uuid4().hex}"
    work = f"""
thread = threading.Thread(target=lambda: fs.open(top, "wb").write(bytes(9 << 20)))
thread.daemon = {is_daemon}
thread.start()
thread.join()
"""
    run_program(OPEN + work, path)
    assert fs.size(path) == 9 << 20


@pytest.mark.slow
def test_file_that_a_daemon_thread_collects_is_written_before_exit(fs, run_program):
    path = f"/{uuid4().hex}"
    work = """
import gc
from concurrent.futures import wait
gc.disable()
cycle = [fs.open(top, "wb")]
cycle += [cycle, cycle[0].write(bytes(9 << 20))]
wait([stored for stored, _ in cycle[0]._upload._in_flight])  # the upload's threads are idle
del cycle
thread = threading.Thread(target=gc.collect, daemon=True)
thread.start()
thread.join()
"""
    run_program(OPEN + work, path)
    assert fs.size(path) == 9 << 20


@pytest.mark.slow
def test_file_dropped_in_the_thread_of_its_client_is_written(fs):
    path = f"/{uuid4().hex}"
    opened = [fs.open(path, "wb")]
    opened[0].write(b"data")
    fs.store._hub.post(opened.clear)
    wait_until(lambda: fs.exists(path), "the file")


@pytest.mark.parametrize(("mode", "data"), [("wb", b"data"), ("w", "data")])
@pytest.mark.parametrize("compression", [None, "gzip"])
def test_dropped_file_is_published_by_the_thread_that_drops_it(mode, data, compression):
    fs = in_memory()
    publishers = []
    fs.invalidate_cache = lambda: publishers.append(threading.current_thread())

    def write():
        fs.open("/a", mode, compression=compression).write(data)
        assert publishers == [threading.current_thread()]

    with ThreadPoolExecutor(1) as thread:
        thread.submit(write).result()
    assert fs.cat_file("/a", compression=compression) == b"data"


@pytest.mark.parametrize(("mode", "data"), [("wb", b"data"), ("w", "data")])
@pytest.mark.parametrize("compression", [None, "gzip"])
def test_file_in_a_collected_cycle_is_published_whole(mode, data, compression):
    fs = in_memory()
    cycle = [fs.open("/a", mode, compression=compression)]
    cycle += [cycle, cycle[0].write(data)]
    del cycle
    gc.collect()
    wait_until(lambda: fs.exists("/a"), "the file")
    assert fs.cat_file("/a", compression=compression) == b"data"


@pytest.mark.parametrize("in_main_thread", [False, True])
@pytest.mark.parametrize("is_old", [False, True])
def test_collection_of_cycles_does_not_wait_for_a_file(in_main_thread, is_old):
    fs = in_memory()
    lock = threading.Lock()
    published = threading.Event()
    fs.invalidate_cache = lambda: lock.acquire(timeout=DEADLINE_S) and published.set()

    def collect_while_locked():
        with lock:
            cycle = [fs.open("/a", "wb")]
            if is_old:
                gc.collect(1)  # moves the file to the oldest generation
                cycle = [cycle]
            cycle.append(cycle)
            del cycle
            gc.collect(1 if is_old else 2)

    if in_main_thread:
        collect_while_locked()
    else:
        with ThreadPoolExecutor(1) as thread:
            thread.submit(collect_while_locked).result()
    assert published.wait(DEADLINE_S)


def test_dropped_file_is_published_at_once_while_another_thread_collects():
    fs = in_memory()
    publishers = []
    fs.invalidate_cache = lambda: publishers.append(threading.current_thread())
    collecting, dropped = threading.Event(), threading.Event()

    class SlowCycle:
        def __del__(self):
            collecting.set()
            dropped.wait(DEADLINE_S)

    def collect():
        cycle = SlowCycle()
        cycle.itself = cycle
        del cycle
        gc.collect(1)

    with ThreadPoolExecutor(1) as thread:
        thread.submit(collect)
        assert collecting.wait(DEADLINE_S)
        fs.open("/a", "wb").write(b"data")
        dropped.set()
    assert publishers == [threading.current_thread()]


@pytest.mark.max_cases(slow=1)
@pytest.mark.slow
@pytest.mark.parametrize("chunks_before", lengths.first([16, 15, 20, 1], in_ci=2))
def test_forked_child_continues_the_read_of_its_parent(fs, run_program, chunks_before):
    path = f"/{uuid4().hex}"
    fs.pipe(path, LARGE * 3)
    work = f"""
whole = fs.cat(top)
file = fs.open(top)
start = b"".join(file.read({files.CHUNK_BYTES}) for _ in range({chunks_before}))
child = os.fork()
is_right = start + b"".join(iter(lambda: file.read(100_000), b"")) == whole
if not child:
    os._exit(0 if is_right else 1)
assert is_right and os.waitpid(child, 0)[1] == 0
"""
    run_program(OPEN + work, path)


@pytest.mark.slow
def test_forked_child_is_refused_the_batches_of_its_parent(run_program):
    run_program("""
from mapreduce import Dataset
batches = iter(Dataset.from_items(range(9)).iter_batches(1, runner="inline"))
next(batches)
if child := os.fork():
    assert os.waitpid(child, 0)[1] == 0 and len(list(batches)) == 8
else:
    try:
        next(batches)
    except RuntimeError as error:
        os._exit("begin the iteration in the process" not in str(error))
    os._exit(1)
""")


@pytest.mark.slow
def test_source_creates_no_standard_thread_pool():
    paths = (path for top in ("cli", "dynamo", "mapreduce") for path in (ROOT / top).rglob("*.py"))
    assert [path for path in paths if "ThreadPoolExecutor(" in path.read_text("utf-8")] == []
