"""How the JSON worker runs programs and sorts files, and how it handles their failures."""

import asyncio
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from mapreduce.jsonwire.execution import Executor, Guard
from mapreduce.jsonwire.messages import NewSortJob, NewWorkerJob, Task
from tests.plugins.leaks import child_processes
from tests.support.waiting import wait_until

GUARD = Guard()


@pytest.fixture(scope="module", autouse=True)
def guard() -> Iterator[None]:
    """Share one `Guard` among this module's tests, because each guard starts a process."""
    GUARD.watch(0)
    wait_until(lambda: "kill_marked" in str(child_processes()), "the guard")
    yield
    GUARD.close()


@pytest.fixture(autouse=True)
def here(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    (tmp_path / "in").mkdir()
    (tmp_path / "in/a").write_text("x y\nx\n")
    (tmp_path / "in/b").write_text("z\n")
    monkeypatch.chdir(tmp_path)
    return tmp_path


def perform(order: Task) -> list[str]:
    """Run a task, and return the messages that the executor reported."""
    told: list[str] = []
    asyncio.run(Executor(told.append, GUARD).perform(order))
    return told


def script(text: str, name: str = "program") -> str:
    Path(name).write_text(f"#!/bin/bash\n{text}\n")
    Path(name).chmod(0o755)
    return name


def run(executable: str, *inputs: str) -> list[str]:
    return perform(NewWorkerJob(list(inputs), executable, "var/job-0/mapper-output", 7))


def outputs() -> dict[str, str]:
    folder = Path("var/job-0/mapper-output")
    return {path.name: path.read_text() for path in folder.iterdir()}


class TestRunning:
    @pytest.mark.parametrize("name", ["program", "./program", "tools/program"])
    def test_program_writes_an_output_file_named_after_each_input_file(self, name: str) -> None:
        Path("tools").mkdir()
        script("tr a-z A-Z", name)
        assert run(name, "in/a", "in/b") == []
        assert outputs() == {"a": "X Y\nX\n", "b": "Z\n"}

    def test_program_on_the_path_is_found_by_name(self) -> None:
        assert run("cat", "in/b") == []
        assert outputs() == {"b": "z\n"}

    def test_existing_output_file_is_overwritten(self) -> None:
        for text in ("echo a long first line", "echo second"):
            run(script(text), "in/a")
        assert outputs() == {"a": "second\n"}

    def test_program_is_not_run_without_input_files(self) -> None:
        assert run(script("touch ran")) == []
        assert not Path("ran").exists()

    def test_task_leaves_no_temporary_files_beside_its_output(self) -> None:
        run("cat", "in/a")
        assert [path.name for path in Path("var/job-0").iterdir()] == ["mapper-output"]

    def test_nonzero_exit_status_is_reported_and_the_output_is_kept(self) -> None:
        [told] = run(script("cat; exit 3"), "in/a")
        assert told == "program on in/a: exit status 3; its output is kept"
        assert outputs() == {"a": "x y\nx\n"}

    @pytest.mark.parametrize("reason", ["missing", "not executable", "no program", "no such input"])
    def test_program_that_cannot_run_is_reported_and_leaves_an_empty_output(
        self, reason: str
    ) -> None:
        name, source = script("cat"), "in/a"
        if reason == "missing":
            name = "nowhere"
        elif reason == "not executable":
            Path(name).chmod(0o644)
        elif reason == "no program":
            Path(name).write_bytes(b"\0\1\2")
        else:
            source = "nowhere/a"
        [told] = run(name, source)
        assert "could not be run" in told
        assert outputs() == {"a": ""}

    def test_missing_input_file_does_not_stop_the_tasks_other_files(self) -> None:
        [told] = run("cat", "in/nowhere", "in/b")
        assert "in/nowhere" in told
        assert outputs() == {"nowhere": "", "b": "z\n"}

    def test_file_name_with_a_null_byte_is_reported(self) -> None:
        assert "null byte" in run("cat", "in/\0", "in/b")[0]
        assert outputs()["b"] == "z\n"

    def test_killed_program_is_rerun_from_the_start(self) -> None:
        killed_once = "echo one; [ -e ran ] || { touch ran; kill -9 $$; }; echo two"
        [told] = run(script(killed_once), "in/a")
        assert "killed by SIGKILL, try 1 of 3" in told
        assert outputs() == {"a": "one\ntwo\n"}

    def test_unnamed_signal_is_reported_by_number(self) -> None:
        [told] = run(script("[ -e ran ] || { touch ran; kill -63 $$; }"), "in/a")
        assert "killed by signal 63, try 1 of 3" in told

    def test_crashing_program_is_tried_three_times_and_its_output_is_kept(self) -> None:
        assert len(run(script("echo ran >> runs; echo one; kill -SEGV $$"), "in/a")) == 3
        assert Path("runs").read_text() == "ran\n" * 3
        assert outputs() == {"a": "one\n"}

    def test_output_that_a_child_writes_after_the_program_exits_is_kept(self) -> None:
        assert run(script("exec > >(sleep 0.1; sort -r); cat"), "in/a") == []
        assert outputs() == {"a": "x y\nx\n"}

    def test_large_stderr_output_does_not_block_the_program(
        self, capfd: pytest.CaptureFixture[str]
    ) -> None:
        assert run(script("head -c 1000000 /dev/zero >&2; cat"), "in/b") == []
        assert len(capfd.readouterr().err) >= 1_000_000
        assert outputs() == {"b": "z\n"}

    @pytest.mark.skipif(not Path("/dev/shm").is_dir(), reason="needs a second disk")
    def test_the_output_folder_may_be_on_another_disk(self) -> None:
        Path("var/job-0").mkdir(parents=True)
        with tempfile.TemporaryDirectory(dir="/dev/shm") as other:
            Path("var/job-0/mapper-output").symlink_to(other)
            assert run("cat", "in/b") == []
            assert outputs() == {"b": "z\n"}

    def test_cancelling_a_task_kills_its_program_and_child_processes(self) -> None:
        name = script("echo $$ > pid; sleep 1000 & echo $! > child; wait")

        async def cut_short() -> None:
            order = NewWorkerJob(["in/a"], name, "out/x", 7)
            task = asyncio.create_task(Executor(print, GUARD).perform(order))
            while not (Path("child").exists() and Path("child").read_text()):
                await asyncio.sleep(0.01)
            task.cancel()
            with pytest.raises(asyncio.CancelledError):
                await task

        asyncio.run(cut_short())
        for file in ("pid", "child"):
            wait_until(lambda file=file: ended(Path(file).read_text()), f"the end of {file}")
        assert list(Path("out").rglob("*")) == [Path("out/x")]
        assert not list(Path().glob(".worker*")) and not list(Path("out").glob(".worker*"))

    @pytest.mark.parametrize("turns", range(1, 6))
    def test_cancelling_a_task_during_program_startup_kills_child_processes(
        self, turns: int
    ) -> None:
        """Cancel the task after `turns` iterations of the event loop.

        In the last iteration, the program starts its child before the loop learns that the program
        is running.
        """
        name = script("sleep 1000 & echo $! > new; mv new child; wait")
        before = child_processes()

        async def cut_short() -> None:
            order = NewWorkerJob(["in/a"], name, "out/x", 7)
            task = asyncio.create_task(Executor(print, GUARD).perform(order))
            for _ in range(turns):
                await asyncio.sleep(0)
            if child_processes().keys() - before.keys():
                wait_until(Path("child").exists, "the program")
            task.cancel()
            with pytest.raises(asyncio.CancelledError):
                await task

        asyncio.run(cut_short())
        if Path("child").exists():
            wait_until(lambda: ended(Path("child").read_text()), "the end of the child")


def test_guard_process_restarts_after_it_was_closed() -> None:
    guard, before = Guard(), child_processes().keys()
    for _ in range(2):
        guard.watch(0)
        wait_until(lambda: child_processes().keys() - before, "the guard")
        guard.close()
        assert child_processes().keys() <= before


def ended(pid: str) -> bool:
    try:
        state = Path(f"/proc/{pid.strip()}/stat").read_text().rpartition(")")[2].split()[0]
    except OSError:
        return True
    return state == "Z"


class TestSorting:
    def sort(self, *contents: bytes, also: tuple[str, ...] = ()) -> tuple[bytes, list[str]]:
        names = [f"in/{i}" for i in range(len(contents))]
        for name, content in zip(names, contents):
            Path(name).write_bytes(content)
        told = perform(NewSortJob([*names, *also], "var/job-0/grouper-output/s", 7))
        return Path("var/job-0/grouper-output/s").read_bytes(), told

    def test_lines_of_all_files_are_sorted_in_byte_order(self, monkeypatch) -> None:
        monkeypatch.setenv("LC_ALL", "C.UTF-8")
        contents = b"b\t1\na 1\n", "B\t1\né\t1\na\t2\na\n".encode(), b"a\x01\t1\n"
        expected = sorted(line for content in contents for line in content.splitlines())
        assert self.sort(*contents) == (b"".join(line + b"\n" for line in expected), [])

    def test_sort_adds_a_missing_final_newline(self) -> None:
        assert self.sort(b"b", b"a")[0] == b"a\nb\n"

    @pytest.mark.parametrize("contents", [(), (b"",), (b"", b"")])
    def test_sorting_empty_input_writes_an_empty_file(self, contents: tuple[bytes, ...]) -> None:
        assert self.sort(*contents) == (b"", [])

    def test_missing_file_is_reported_and_the_other_files_are_sorted(self) -> None:
        sorted_lines, [told] = self.sort(b"b\na\n", also=("in/nowhere",))
        assert sorted_lines == b"a\nb\n"
        assert "in/nowhere does not exist" in told

    @pytest.mark.slow
    def test_sort_accepts_more_file_names_than_fit_on_a_command_line(self) -> None:
        long = Path("in") / ("x" * 200)
        long.write_text("a\n")
        assert self.sort(also=(str(long),) * 15_000)[0] == b"a\n" * 15_000
