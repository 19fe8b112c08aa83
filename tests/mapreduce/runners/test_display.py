"""The progress that is shown on stderr while a program waits for a job."""

import contextlib
import io
import re
import uuid
from concurrent.futures import ThreadPoolExecutor

import msgspec
import pytest

from mapreduce.engine.processes import inheritance
from mapreduce.engine.scheduling.events import JobState
from mapreduce.engine.scheduling.status import JobStatus, StageStatus
from mapreduce.runners import bars, display


class Terminal(io.StringIO):
    def isatty(self):
        return True


@pytest.fixture
def shown(monkeypatch):
    """Return a function that captures stderr for a job that finishes one of 600 tasks a second."""
    for name in ("FORCE_COLOR", "TTY_COMPATIBLE", "TTY_INTERACTIVE"):
        monkeypatch.delenv(name, raising=False)
    monkeypatch.setenv("TERM", "xterm")
    monkeypatch.setenv("COLUMNS", "120")
    now, job = [0], uuid.uuid4().hex
    for module in display, bars:
        monkeypatch.setattr(module, "monotonic", lambda: now[0])

    def wait(stream, progress, seconds, advice="", **options):
        now[0] = 0
        with (
            contextlib.redirect_stderr(stream()) as stderr,
            display.opened(progress, **options) as outer,
            # Nest two displays, as a runner does when it hands the job to a cluster.
            display.opened(outer) as tell,
        ):
            for now[0] in range(seconds + 1):
                tell(status_of(job, now[0], advice))
        return stderr.getvalue().replace(job, "job")

    return wait


def status_of(job: str, done: int, advice: str) -> JobStatus:
    return JobStatus(
        job=job,
        state=JobState.RUNNING,
        error="",
        committing=False,
        map=StageStatus(total=600, done=done, running=8),
        reduce=StageStatus(),
        started_at=0.0,
        ended_at=None,
        advice=advice,
    )


def test_a_terminal_gets_bars_with_the_time_left_after_three_seconds(shown):
    assert not shown(Terminal, None, 2)
    assert re.search("map .*60/600.*about 9 min left", shown(Terminal, None, 60))
    assert "0/600" in shown(Terminal, True, 0)


def test_inline_runs_and_background_threads_show_progress_bars_only_on_request(shown):
    assert not shown(Terminal, None, 9, is_inline=True)
    assert shown(Terminal, True, 9, is_inline=True)
    with ThreadPoolExecutor() as pool:
        assert not pool.submit(shown, Terminal, None, 9).result()


def test_progress_is_logged_each_minute_on_request_or_in_a_slurm_allocation(shown, monkeypatch):
    lines = (
        "job after 1 min: map 10%, 60 of 600 done, 8 running, about 9 min left\n"
        "job after 2 min: map 20%, 120 of 600 done, 8 running, about 8 min left\n"
    )
    assert not shown(io.StringIO, None, 150)
    assert shown(io.StringIO, True, 150) == lines
    monkeypatch.setenv(inheritance.ALLOCATION, "meeting")
    assert shown(io.StringIO, None, 150) == lines


@pytest.mark.parametrize("stream", [Terminal, io.StringIO])
def test_progress_false_suppresses_progress_and_advice(shown, stream, monkeypatch):
    monkeypatch.setenv(inheritance.ALLOCATION, "meeting")
    assert not shown(stream, False, 150, "use more tasks")


def test_advice_about_a_job_is_printed_once_across_several_waits(shown):
    said = [shown(io.StringIO, None, 5, "use more tasks") for _ in range(2)]
    assert said == ["idle: use more tasks\n", ""]


@pytest.mark.parametrize(
    ("progress", "running", "expected"),
    [
        (None, 0, [(10, "waits: no worker is alive"), (70, "waits for a free slot")]),
        (None, 1, []),
        (False, 0, []),
    ],
)
def test_a_log_says_why_no_task_of_a_job_runs(monkeypatch, capsys, progress, running, expected):
    now = [0]
    printed = []
    monkeypatch.setattr(display, "monotonic", lambda: now[0])
    with display.opened(progress) as tell:
        for now[0] in range(200):
            reason = "no worker is alive" if now[0] < 20 else "for a free slot"
            stage = StageStatus(total=4, running=running, waiting=3, waits={reason: 3})
            tell(msgspec.structs.replace(status_of("wc", 0, ""), map=stage))
            if line := capsys.readouterr().err:
                printed.append((now[0], line.removeprefix("job wc ").strip()))
    assert printed == expected


@pytest.mark.parametrize("bar", [bars.job_bars, lambda: bars.copy_bar("copy")])
def test_progress_bars_do_not_capture_a_redirected_stdout(bar, shown, capsys):
    with contextlib.redirect_stderr(Terminal()) as stderr, bar():
        print("a result")
    assert capsys.readouterr().out == "a result\n"
    assert stderr.getvalue() and "a result" not in stderr.getvalue()
