"""Tests that each action runs in new processes, which are forked from a template process."""

import os
import resource
import signal
import socket
import sys
from pathlib import Path
from queue import Empty

import psutil
import pytest

from mapreduce import Dataset
from mapreduce.engine.plan.specs import Code, JobSpec, SideFile
from mapreduce.engine.usercode import preloading
from mapreduce.errors import JobFailed
from mapreduce.executor import launching
from mapreduce.executor.templates import imports, pool
from tests.mapreduce.bench import Bench, alive
from tests.mapreduce.executor.programs import program
from tests.mapreduce.executor.warm.notebook import Notebook
from tests.support.waiting import DEADLINE_S, wait_until

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(sys.platform != "linux", reason="does not apply: only Linux forks"),
]

TEMPLATE = "os.getppid()"


def test_each_action_gets_a_new_process_without_earlier_state(notebook: Notebook) -> None:
    notebook.cell("import csv")
    first, (template, limit) = notebook.run(f"{TEMPLATE}, csv.field_size_limit(7)")
    assert not psutil.pid_exists(first)
    assert notebook.run(f"{TEMPLATE}, csv.field_size_limit()")[1] == (template, limit)
    assert psutil.Process(template).ppid() == os.getpid()


def lower_a_limit(notebook: Notebook) -> None:
    soft, hard = resource.getrlimit(resource.RLIMIT_MSGQUEUE)
    resource.setrlimit(resource.RLIMIT_MSGQUEUE, (soft - 1, hard))


@pytest.mark.max_cases(slow=2)
@pytest.mark.parametrize(
    "change",
    [
        lambda notebook: notebook.patch.setenv("COLOUR", "red"),
        lambda notebook: notebook.patch.chdir(notebook.site),
        lambda notebook: notebook.patch.syspath_prepend(notebook.home / "more"),
        lower_a_limit,
        lambda notebook: notebook.install("library", ""),
    ],
    ids=["environment", "folder", "path", "limit", "package"],
)
def test_template_process_is_replaced_when_the_programs_environment_changes(
    notebook: Notebook, change
) -> None:
    _, old = notebook.run(TEMPLATE)
    change(notebook)
    assert notebook.run(TEMPLATE)[1] != old
    assert not psutil.pid_exists(old)


def test_template_process_is_reused_after_a_user_module_is_added(notebook: Notebook) -> None:
    _, template = notebook.run(TEMPLATE)
    notebook.write(notebook.home / "fresh.py", "VALUE = 7")
    assert notebook.run(f"{TEMPLATE}, __import__('fresh').VALUE")[1] == (template, 7)


@pytest.mark.long
def test_least_recently_used_template_process_is_evicted(notebook: Notebook) -> None:
    notebook.patch.setattr(pool, "MAX_TEMPLATES", 2)
    one, two, again, three = (
        notebook.run(TEMPLATE, env={"TOKEN": f"a long secret {n}"})[1] for n in (1, 2, 1, 3)
    )
    assert again == one
    assert [psutil.pid_exists(pid) for pid in (one, two, three)] == [True, False, True]


def test_idle_template_process_exits_and_is_replaced_for_the_next_action(
    notebook: Notebook,
) -> None:
    shorten = "template.IDLE_S = 0.2; template.main("
    notebook.patch.setattr(
        launching, "_TEMPLATE", launching._TEMPLATE.replace("template.main(", shorten)
    )
    _, template = notebook.run(TEMPLATE)
    wait_until(lambda: not alive(template), "the end of the template")
    assert notebook.run(TEMPLATE)[1] != template


def test_fork_inherits_no_descriptors_or_signal_handlers_from_its_template(bench: Bench) -> None:
    show = (
        "links = [os.path.realpath(f'/proc/self/fd/{fd}') for fd in os.listdir('/proc/self/fd')]\n"
        "print(sum('socket' in link for link in links), sum('pipe' in link for link in links))\n"
        "print(signal.getsignal(signal.SIGCHLD), signal.set_wakeup_fd(-1), sys.argv, sys.path[:-1])"
    )
    bench.run("pass", job="parked")
    forked = bench.run(show, job="forked").output
    spawned = bench.run(show, job="spawned", env={launching.START_METHOD: "spawn"}).output
    assert forked == spawned != ""


def test_environment_variable_selects_the_process_start_method(notebook: Notebook) -> None:
    notebook.patch.setenv(launching.START_METHOD, "spawn")
    assert notebook.run(TEMPLATE)[1] == os.getpid()
    notebook.cell("load = per_process(lambda: os.urandom(9), keep=True)")
    assert notebook.run("load()") == notebook.run("load()")
    notebook.patch.setenv(launching.START_METHOD, "spoon")
    with pytest.raises(JobFailed, match="START_METHOD must be fork or spawn, not 'spoon'"):
        notebook.run("0")


# Faults ------------------------------------------------------------------------------------------


def test_killing_a_template_process_ends_its_forks_but_slot_stays_usable(bench: Bench) -> None:
    tell = bench.tell("pids", "f'{os.getppid()} {os.getpid()} {child.pid}'")
    start = "child = subprocess.Popen(['sleep', '600'], start_new_session=True)"
    bench.executor.start(*bench.order(f"{start}\n{tell}\ntime.sleep(600)"))
    template, *others = map(int, bench.told("pids").split())
    os.kill(template, signal.SIGTERM)
    assert "killed by SIGTERM" in bench.done.get(timeout=DEADLINE_S).error
    wait_until(lambda: not any(map(alive, others)), "the end of the fork and its child")
    assert bench.run("print('next')", number=2).output == "next\n"


def test_suspended_template_process_does_not_block_tasks(bench: Bench) -> None:
    stop = "os.kill(os.getppid(), signal.SIGSTOP)"
    assert "exit code 3" in bench.run(f"{stop}\nos._exit(3)").error
    assert bench.run(stop, job="two").error == ""
    assert bench.run("print('next')", job="three").output == "next\n"


def with_import(notebook: Notebook, text: str) -> None:
    """Make template processes preload a library whose source code is `text`."""
    notebook.install("library", f"import os, time\n{text}")
    notebook.patch.setattr(imports, "_FOR_LOCAL_RUNS", frozenset({"library"}))


@pytest.mark.max_cases(slow=2)
@pytest.mark.parametrize("text", ["os.abort()", "raise SystemExit", "raise ImportError"])
def test_a_library_that_breaks_the_template_fails_no_job(notebook: Notebook, text: str) -> None:
    with_import(notebook, text)
    assert [notebook.run("7")[1] for _ in range(2)] == [7, 7]


def test_output_of_preloaded_imports_does_not_appear_in_task_output(
    notebook: Notebook, capsys
) -> None:
    with_import(notebook, "print('noise' * 100_000, end='')\nprint('noise', end='')")
    assert notebook.run("print('own'), 'library' in sys.modules")[1] == (None, True)
    assert "noise" not in capsys.readouterr().err


def test_action_can_be_interrupted_while_its_template_process_imports(notebook: Notebook) -> None:
    begun, gate = notebook.home / "begun", notebook.home / "gate"
    wait = f"while not os.path.exists({str(gate)!r}): time.sleep(0.01)"
    with_import(notebook, f"open({str(begun)!r}, 'w').close()\n{wait}")

    def interrupt(status: object) -> None:
        if begun.exists():
            raise KeyboardInterrupt

    with pytest.raises(KeyboardInterrupt):
        Dataset.range(1).map(lambda _: Path("ran").touch()).collect(progress=interrupt)
    gate.touch()
    assert Dataset.range(1).map(lambda _: 7).collect() == [7]
    assert not (notebook.home / "ran").exists()


def test_the_time_limit_of_a_task_does_not_cover_the_imports_of_its_template(notebook, bench):
    gate = notebook.home / "gate"
    with_import(notebook, f"while not os.path.exists({str(gate)!r}): time.sleep(0.01)")
    bench.executor.start(*bench.order("signal.pause()", time_limit_s=0.01))
    with pytest.raises(Empty):
        bench.done.get(timeout=0.3)
    gate.touch()
    assert "time limit" in bench.done.get(timeout=DEADLINE_S).error


def test_crashed_fork_reports_its_peak_memory(bench: Bench) -> None:
    outcome = bench.run("data = b'x' * (300 << 20)\nos.abort()")
    assert "SIGABRT" in outcome.error
    assert outcome.usage.peak_memory_bytes > 300 << 20


# Preloaded libraries -----------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("fields", "kind", "has_numpy"),
    [
        ({}, "pickle", True),
        ({}, "source", False),
        ({"requirements": "numpy==2.0"}, "pickle", False),
        ({"modules": (SideFile(name="own.py", path="own.py"),)}, "pickle", False),
    ],
)
def test_libraries_are_preloaded_only_for_pickled_jobs_without_own_packages(
    fields, kind, has_numpy
) -> None:
    code = Code(kind=kind, libraries=("numpy", "numpy.f2py.__main__", "antigravity"))
    spec = JobSpec(name="job", inputs=(), output="", code=code, **fields)
    assert imports.of_libraries(spec) == ({"numpy"} if has_numpy else set())


def test_library_preloaded_for_one_job_is_not_loaded_in_other_jobs(bench, monkeypatch):
    def has_numpy(job: str, *libraries: str) -> bool:
        monkeypatch.setattr(imports, "of_libraries", lambda _: frozenset(libraries))
        return bench.run("print('numpy' in sys.modules)", job=job).output == "True\n"

    assert [has_numpy("a"), has_numpy("b", "numpy"), has_numpy("c")] == [False, True, False]


@pytest.mark.long
def test_template_preloads_libraries_that_the_program_imports_or_formats_need(
    tmp_path: Path,
) -> None:
    printed = program(
        tmp_path,
        f"""
        def show():
            print(*in_task(lambda: [one for one in {preloading.LIBRARIES} if one in sys.modules]))
        show()
        import numpy
        show()
        Dataset.range(1).map_batches(lambda table: table, format="arrow")
        show()
        """,
    )
    assert printed.splitlines() == ["", "numpy", "numpy pandas pyarrow"]


@pytest.mark.long
def test_action_with_memory_limit_preloads_pandas(tmp_path: Path) -> None:
    printed = program(
        tmp_path,
        """
        import pyarrow.parquet
        pyarrow.parquet.write_table(pyarrow.table({"n": [1.5]}), "in.parquet")
        def keep_if_preloaded(table):
            return table if "pandas" in sys.modules else table.slice(0, 0)
        rows = Dataset.read("in.parquet").map_batches(keep_if_preloaded, format="arrow")
        print(rows.count(), rows.count(memory_limit_bytes=4 << 30))
        """,
    )
    assert printed.split() == ["0", "1"]


@pytest.mark.long
def test_actions_on_tables_preload_pandas_only_after_a_task_imported_it(tmp_path: Path) -> None:
    printed = program(
        tmp_path,
        f"""
        import pyarrow.parquet
        path = "{tmp_path}/in.parquet"
        pyarrow.parquet.write_table(pyarrow.table({{"n": [1.5]}}), path)
        sums = Dataset.read(path).aggregate("n", total=("n", "sum")).sort("total")
        def look(table):
            return table if "pandas" in sys.modules else table.slice(0, 0)
        def convert(table):
            table.to_pandas()
            return look(table)
        for function in (look, look, convert, look):
            print(sums.map_batches(function, format="arrow").count())
        """,
    )
    assert printed.split() == ["0", "0", "1", "1"]


@pytest.mark.long
def test_pandas_is_not_preloaded_for_a_function_on_the_rows_of_a_csv_file(tmp_path: Path) -> None:
    (tmp_path / "in.csv").write_text("n\n" + "1.5\n" * 100_000)
    printed = program(
        tmp_path,
        """
        def loaded(row):
            return "pyarrow" in sys.modules, "pandas" in sys.modules
        print(*Dataset.read("in.csv").map(loaded).distinct().collect())
        """,
    )
    assert printed.strip() == "(True, False)"


@pytest.mark.long
def test_variables_and_thread_counts_apply_before_a_library_is_imported(tmp_path: Path) -> None:
    pytest.importorskip("threadpoolctl")
    printed = program(
        tmp_path,
        """
        import numpy
        def threads(key, value):
            assert "numpy" in sys.modules
            import threadpoolctl
            yield threadpoolctl.threadpool_info()[0]["num_threads"], 0
        for options in ({"env": {"OPENBLAS_NUM_THREADS": "1"}}, {"cpus": 1}, {}):
            print(Job("threads", mapper=threads, **options).run("range:1")[0][0])
        """,
    )
    assert printed.split()[:2] == ["1", "1"]
    assert int(printed.split()[2]) > 1 or len(os.sched_getaffinity(0)) == 1


@pytest.mark.long
def test_preloaded_libraries_work_in_forks_and_draw_distinct_random_numbers(tmp_path: Path) -> None:
    pytest.importorskip("sklearn")
    printed = program(
        tmp_path,
        """
        import numpy, pandas, pyarrow, pyarrow.compute, scipy.linalg, scipy.stats, sklearn.cluster

        def computed():
            points = numpy.random.default_rng(1).random((3000, 40))
            table = pyarrow.table({"key": numpy.arange(300_000) % 3})
            return (
                float(scipy.linalg.svdvals(points.T @ points)[0].round()),
                int(sklearn.cluster.KMeans(2, random_state=1).fit(points).inertia_),
                table.group_by("key").aggregate([("key", "count")])["key_count"].to_pylist(),
                int(table.to_pandas()["key"].sum()),
            )

        def drawn():
            return (
                numpy.random.random(),
                numpy.random.default_rng().random(),
                scipy.stats.norm.rvs(),
                pandas.Series(range(10**6)).sample(2).sum(),
                pyarrow.compute.random(1)[0].as_py(),
                sklearn.utils.shuffle(numpy.arange(10**6))[:2].sum(),
            )

        print([in_task(computed), in_task(computed)] == [computed()] * 2)
        mapper = lambda key, value: [(0, drawn())]
        numbers = [Job("a", mapper=mapper, params={"n": n}).run("range:1")[0][1] for n in (1, 2)]
        print(*(one != other for one, other in zip(*numbers)))
        """,
    )
    assert printed.split() == ["True"] * 7


def test_word_count_imports_no_engine_module_after_the_fork(tmp_path: Path) -> None:
    """An import after the fork would slow down every process of every action."""
    (tmp_path / "book.txt").write_text("to be or not to be\n")
    printed = program(
        tmp_path,
        """
        def late(_):
            from mapreduce.engine.usercode.isolation.installed import _noted_modules as of_template
            return [name for name in sys.modules.keys() - of_template if name.startswith(ENGINE)]
        ENGINE = "mapreduce.", "dynamo."
        counts = Dataset.read("book.txt").flat_map(str.split).count_by(str.lower)
        print(sorted({name for names in counts.map(late).collect(processes=1) for name in names}))
        """,
    )
    assert printed == "[]\n"


def test_job_survives_a_full_fork_request_socket_while_template_imports(notebook: Notebook) -> None:
    gate, fork = notebook.home / "gate", pool.fork
    with_import(notebook, f"while not os.path.exists({str(gate)!r}): time.sleep(0.01)")

    def open_gate_when_full(*arguments):
        try:
            return fork(*arguments)
        except OSError:
            gate.touch()
            raise

    def small_pair(pair=pool._socket_pair):
        ours, theirs = pair()
        ours.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 1)
        return ours, theirs

    notebook.patch.setattr(pool, "fork", open_gate_when_full)
    notebook.patch.setattr(pool, "_socket_pair", small_pair)
    numbers = Dataset.range(12, per_task=1).map(abs)
    assert numbers.collect(processes=12, max_attempts=1) == [*range(12)]
