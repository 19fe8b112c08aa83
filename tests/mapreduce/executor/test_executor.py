"""Tests of running tasks in child processes: their output, their failures, and killing them."""

import os
import signal
import subprocess
import sys
from pathlib import Path
from queue import Empty

import msgspec
import pytest

from mapreduce import Dataset
from mapreduce.data.inputs import Slice, Split
from mapreduce.engine.plan import store_keys
from mapreduce.errors import JobFailed
from tests.mapreduce.bench import Bench, alive
from tests.mapreduce.task_specs import map_order
from tests.support.waiting import DEADLINE_S, wait_until

pytestmark = pytest.mark.slow


def test_executor_returns_the_task_result_and_reuses_the_process(bench: Bench) -> None:
    lines = bench.folder / "lines"
    lines.write_text("a\nbb\na\n")
    phase, order = bench.order("print('pid', os.getpid())")
    split = Split((Slice(str(lines), 0, 7, source="local"),))
    order = msgspec.structs.replace(order, split=split)
    outputs = []
    for _ in range(2):
        bench.executor.start(phase, order)
        outcome = bench.done.get(timeout=DEADLINE_S)
        assert outcome.error == ""
        assert outcome.result is not None
        [piece] = outcome.result.pieces
        assert (piece.records, piece.map_index) == (3, 0)
        assert outcome.result.counters["map_input_records"] == 3
        assert bench.store.get(store_keys.block_keys("job.1", piece)[0]).value
        outputs.append(outcome.output)
    assert outputs[0] == outputs[1]
    assert outputs[0].startswith("pid ")
    assert bench.executor.running == ()


@pytest.mark.spawns
def test_string_hash_is_the_same_in_every_task_process(bench: Bench) -> None:
    hashed = [sys.executable, "-c", "print(hash('whale'))"]
    expected = subprocess.check_output(hashed, env={"PYTHONHASHSEED": "0"}, text=True)
    assert bench.run("print(hash('whale'))").output == expected


def test_task_error_shows_the_traceback_of_user_code(bench: Bench) -> None:
    outcome = bench.run("print('before')\nint('three')")
    assert outcome.result is None
    lines = outcome.error.splitlines()
    assert lines[0] == "Traceback (most recent call last):"
    assert lines[1] == '  File "job.py", line 5, in setup'
    assert lines[2].strip() == "int('three')"
    assert lines[-2] == "ValueError: invalid literal for int() with base 10: 'three'"
    assert lines[-1].startswith("in MyMapper.setup (job.py, line ")
    assert outcome.output == "before\n"


def test_traceback_of_generator_mapper_omits_engine_frames(bench: Bench) -> None:
    (bench.folder / "lines").write_text("a\n")
    source = (
        "from mapreduce import Mapper\n"
        "class MyMapper(Mapper):\n    def map(self, k, v):\n        yield 1/0\n"
    )
    slices = (Slice(str(bench.folder / "lines"), 0, 2, source="local"),)
    output = str(bench.folder / "out")
    bench.executor.start(*map_order(bench.store, source, reducers=0, slices=slices, output=output))
    error = bench.done.get(timeout=DEADLINE_S).error
    assert "mapreduce/" not in error
    assert error.splitlines()[1].strip() == 'File "job.py", line 4, in map'


@pytest.mark.parametrize(
    "statement", ["sys.exit(3)", "raise KeyboardInterrupt", "raise SystemExit"]
)
def test_system_exit_and_keyboard_interrupt_are_reported_as_task_errors(
    bench: Bench, statement: str
) -> None:
    outcome = bench.run(statement)
    assert outcome.result is None
    assert "job.py" in outcome.error


def test_error_while_loading_the_job_file_is_reported(bench: Bench) -> None:
    bench.executor.start(*map_order(bench.store, "class MyMapper: ...\nclass MyReducer: ...\n1/0"))
    assert "ZeroDivisionError" in bench.done.get(timeout=DEADLINE_S).error


def test_missing_input_is_named_in_the_last_line_of_the_error(bench: Bench) -> None:
    gone = (Slice(str(bench.folder / "gone"), 0, 2, source="local"),)
    source = "from mapreduce import Mapper\nclass MyMapper(Mapper): ...\n"
    output = str(bench.folder / "out")
    bench.executor.start(*map_order(bench.store, source, reducers=0, slices=gone, output=output))
    assert "gone" in bench.done.get(timeout=DEADLINE_S).error.splitlines()[-1]


@pytest.mark.parametrize(
    ("statement", "manner"),
    [
        ("os._exit(7)", "ended with exit code 7"),
        ("os.kill(os.getpid(), signal.SIGSEGV)", "was killed by SIGSEGV"),
        ("import ctypes; ctypes.string_at(0)", "was killed by SIGSEGV"),
        ("os.kill(os.getpid(), signal.SIGKILL)", "was killed by SIGKILL"),
    ],
)
def test_crash_is_reported_and_the_slot_stays_usable(
    bench: Bench, statement: str, manner: str
) -> None:
    outcome = bench.run(f"print('last words')\n{statement}")
    assert outcome.result is None
    assert manner in outcome.error
    may_lack_memory = "SIGKILL" in manner
    assert ("memory_bytes=" in outcome.error) == may_lack_memory
    assert ("skip_bad_records" in outcome.error) != may_lack_memory
    assert "last words" in outcome.error
    assert bench.run("pass", number=2).error == ""


@pytest.mark.parametrize(
    "numbers",
    [Dataset.range(6, per_task=2), Dataset.from_items(range(6), per_task=2)],
    ids=["range", "items"],
)
def test_crash_error_names_the_record_range_of_a_non_file_input(numbers) -> None:
    crashing = numbers.map(lambda number: os._exit(7) if number == 3 else number)
    with pytest.raises(JobFailed, match=r"the records in range\(2, 4\)"):
        crashing.collect(max_attempts=1)


def test_crash_is_detected_although_a_grandchild_keeps_the_pipes_open(bench: Bench) -> None:
    statement = f"if os.fork() == 0:\n    time.sleep(600)\n{bench.tell('pid', 'os.getpid()')}\n"
    outcome = bench.run(statement + "os._exit(1)")
    assert "exit code 1" in outcome.error
    pid = int(bench.told("pid"))
    wait_until(lambda: not alive(pid), "the end of the child")


def test_process_is_replaced_after_its_helper_process_was_killed() -> None:
    def process_id(number):
        if number == 1:
            os.posix_spawnp("sleep", ["sleep", "600"], os.environ)
        return os.getpid()

    tasks = Dataset.from_items(range(3), per_task=1).map(process_id)
    first, second, third = tasks.collect(processes=1)
    assert first == second != third


def test_task_output_is_captured_from_python_c_and_subprocesses(bench: Bench) -> None:
    outcome = bench.run(
        "print('from print')\n"
        "sys.stderr.write('from stderr\\n')\n"
        "import ctypes; ctypes.CDLL(None).puts(b'from C')\n"
        "subprocess.run(['echo', 'from a process'])\n"
        "os.write(1, b'from the descriptor\\n')"
    )
    assert set(outcome.output.splitlines()) == {
        "from print",
        "from stderr",
        "from C",
        "from a process",
        "from the descriptor",
    }
    assert bench.run("pass").output == ""


@pytest.mark.long
def test_long_task_output_is_truncated_to_its_tail(bench: Bench) -> None:
    outcome = bench.run("for n in range(100000): print('line', n)")
    assert outcome.error == ""
    assert len(outcome.output) <= 64 << 10
    assert outcome.output.endswith("line 99999\n")


def test_kill_ends_an_endless_loop_without_reporting_an_outcome(bench: Bench) -> None:
    phase, order = bench.order(f"{bench.tell('pid', 'os.getpid()')}\nwhile True: pass")
    bench.executor.start(phase, order)
    pid = int(bench.told("pid"))
    assert bench.executor.running == (order.attempt,)
    bench.executor.kill(order.attempt)
    bench.executor.kill(order.attempt)
    wait_until(lambda: not alive(pid), "the end of the child")
    assert bench.executor.running == ()
    assert bench.run("print('next')", number=2).output == "next\n"
    with pytest.raises(Empty):
        bench.done.get_nowait()


def test_kill_ends_grandchildren_too(bench: Bench) -> None:
    phase, order = bench.order(
        "subprocess.Popen(['sleep', '600'])\n"
        f"pid = os.fork()\nif pid == 0:\n    time.sleep(600)\n{bench.tell('fork', 'pid')}\n"
        f"child = subprocess.Popen(['sleep', '600'])\n{bench.tell('popen', 'child.pid')}\n"
        "time.sleep(600)"
    )
    bench.executor.start(phase, order)
    pids = [int(bench.told("fork")), int(bench.told("popen"))]
    assert all(map(alive, pids))
    bench.executor.kill(order.attempt)
    wait_until(lambda: not any(map(alive, pids)), "the end of the grandchildren")


def test_an_attempt_that_waits_for_a_slot_can_be_killed(bench: Bench) -> None:
    busy = bench.order(f"{bench.tell('busy', '1')}\ntime.sleep(600)")
    waiting = bench.order("print('never')", job="waiting")
    bench.executor.start(*busy)
    bench.executor.start(*waiting)
    bench.told("busy")
    bench.executor.kill(waiting[1].attempt)
    bench.executor.kill(busy[1].attempt)
    assert bench.run("print('third')", number=3).output == "third\n"


def test_each_job_runs_its_own_code_in_a_shared_slot(bench: Bench) -> None:
    assert bench.run("print('one')", job="one").output == "one\n"
    assert bench.run("print('two')", job="two").output == "two\n"
    assert bench.run("print('one')", job="one").output == "one\n"


def test_slots_run_at_the_same_time(tmp_path: Path) -> None:
    bench = Bench(tmp_path, slots=2)
    with bench.executor:
        meet = (
            "{mine}\n"
            f"end = time.monotonic() + {DEADLINE_S}\n"
            "while not os.path.exists({other!r}) and time.monotonic() < end: time.sleep(0.01)\n"
            "assert os.path.exists({other!r})"
        )
        for index, (mine, other) in enumerate([("a", "b"), ("b", "a")]):
            text = meet.format(mine=bench.tell(mine, "1"), other=str(tmp_path / other))
            bench.executor.start(*bench.order(text, job=mine, index=index))
        assert [bench.done.get(timeout=DEADLINE_S).error for _ in range(2)] == ["", ""]


def test_closing_the_executor_kills_running_tasks(tmp_path: Path) -> None:
    bench = Bench(tmp_path)
    with bench.executor:
        bench.executor.start(*bench.order(f"{bench.tell('pid', 'os.getpid()')}\ntime.sleep(600)"))
        pid = int(bench.told("pid"))
    assert not alive(pid)
    assert bench.done.empty()


PARENT = """
import functools, sys, time
from mapreduce.executor.executor import Executor
from mapreduce.runners.local.folderstore import FolderStore
from tests.mapreduce.bench import Bench
from pathlib import Path

bench = Bench(Path(sys.argv[1]))
bench.executor.start(*bench.order(
    "child = subprocess.Popen(['sleep', '600'])\\n"
    + bench.tell("pids", "str(os.getpid()) + ' ' + str(child.pid)") + "\\ntime.sleep(600)"
))
time.sleep(600)
"""


@pytest.mark.parametrize("are_stopped", [False, True], ids=["running", "being ended"])
def test_killed_executor_leaves_no_descendants_or_scratch_folders(
    tmp_path: Path, are_stopped: bool
) -> None:
    temporary = tmp_path / "temporary"
    temporary.mkdir()
    parent = subprocess.Popen(
        [sys.executable, "-c", PARENT, str(tmp_path)],
        env={**os.environ, "TMPDIR": str(temporary)},
    )
    path = tmp_path / "pids"
    try:
        wait_until(lambda: path.exists() and path.read_text().endswith("\n"), "pids")
        assert list(temporary.glob("mapreduce-scratch-*"))
        pids = [int(pid) for pid in path.read_text().split()]
        # Simulate a parent that dies while killing a process tree, which begins with SIGSTOP.
        for pid in pids if are_stopped else ():
            os.kill(pid, signal.SIGSTOP)
    finally:
        parent.kill()
        parent.wait()
    wait_until(lambda: not any(map(alive, pids)), "the end of the orphans")
    assert list(temporary.iterdir()) == []


@pytest.mark.parametrize("quarter", ["0.25", "Fraction(1, 4)"])
def test_running_attempt_reports_its_status_and_progress(bench: Bench, quarter: str) -> None:
    (bench.folder / "go on").unlink(missing_ok=True)
    bench.executor.start(
        *bench.order(
            "self.context.status = 'page 7'\n"
            "from fractions import Fraction\n"
            f"self.context.progress = {quarter}\n"
            f"while not os.path.exists({str(bench.folder / 'go on')!r}): time.sleep(0.01)"
        )
    )
    wait_until(lambda: any(one.progress for one in bench.executor.progress), "a note")
    [note] = bench.executor.progress
    assert (note.status, note.progress) == ("page 7", 0.25)
    (bench.folder / "go on").touch()
    assert bench.done.get(timeout=DEADLINE_S).error == ""
    assert bench.executor.progress == ()


def test_consecutive_short_tasks_reuse_one_process(bench: Bench) -> None:
    pids = {int(bench.run("print(os.getpid())", number=number).output) for number in range(1, 21)}
    assert len(pids) == 1


@pytest.mark.parametrize("broken", ["slots.Slot._origin", "process.TaskProcess.run"])
def test_any_error_in_the_thread_of_a_slot_fails_only_its_task(bench: Bench, broken: str) -> None:
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(f"mapreduce.executor.{broken}", lambda *arguments: 1 / 0)
        assert "ZeroDivisionError" in bench.run("pass").error
    assert bench.run("print('next')", number=2).output == "next\n"


@pytest.mark.parametrize("statement", ["raise error from error", "raise error.__cause__"])
def test_error_with_circular_causes_is_reported(bench: Bench, statement: str) -> None:
    code = (
        "try: raise KeyError('outer') from ValueError('inner')\n"
        f"except KeyError as error: {statement}"
    )
    assert "KeyError: 'outer'" in bench.run(code).error


def test_error_with_undecodable_file_name_is_reported(bench: Bench) -> None:
    outcome = bench.run(r"raise ValueError(os.fsdecode(b'caf\xe9.txt'))")
    assert r"ValueError: caf\udce9.txt" in outcome.error


@pytest.mark.spawns
def test_job_ends_in_program_that_blocks_sigchld() -> None:
    program = (
        "import signal, mapreduce\n"
        "signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGCHLD])\n"
        "print(mapreduce.Dataset.range(1).map(str).collect())"
    )
    output = subprocess.check_output([sys.executable, "-c", program], timeout=DEADLINE_S)
    assert output == b"['0']\n"
