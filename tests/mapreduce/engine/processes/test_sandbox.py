"""Tests that user code cannot escape from its sandbox."""

import os
import signal
import socket
import subprocess
import sys
from collections.abc import Iterable, Iterator
from contextlib import closing
from pathlib import Path

import pytest

import mapreduce
from mapreduce.engine.processes import killing, sandbox, syscalls
from mapreduce.engine.processes.worker_limits import UNLIMITED, WorkerLimits
from mapreduce.errors import SandboxFailed
from tests.mapreduce.bench import Bench, alive
from tests.mapreduce.engine.processes.escaping_tasks import IGNORE, forks_from_daemon_to_daemon
from tests.mapreduce.sandboxes import box, needs_bwrap
from tests.mapreduce.task_specs import map_order
from tests.plugins.leaks import child_processes
from tests.support.waiting import DEADLINE_S, wait_until

pytestmark = needs_bwrap

needs_filter = pytest.mark.skipif(
    not syscalls.program(os.uname().machine), reason="no filter for this machine"
)
PROJECT = Path(mapreduce.__file__).parent
SECRET = "only-for-the-worker"
IDLE_PROCESSES = sandbox.OWN_PROCESSES + 1
"""The number of processes in a sandbox that runs no task."""
SANDBOX_NOTICE = "worker w1 runs tasks in a sandbox (sandbox = bwrap in cluster.ini"


@pytest.fixture(scope="module", autouse=True)
def no_process_is_left() -> Iterator[None]:
    """Check for leaked processes once per module, because the tests share a sandbox.

    The sandbox restarts whenever a test kills it.
    """
    before = child_processes()
    yield
    wait_until(lambda: child_processes().keys() <= before.keys(), "the end of the sandbox")


@pytest.fixture(scope="module")
def boxed(tmp_path_factory: pytest.TempPathFactory, no_process_is_left: None) -> Iterator[Bench]:
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("DONOR_SECRET", SECRET)
        bench = box(tmp_path_factory.mktemp("box"))
        with bench.executor:
            yield bench


@pytest.mark.slow
def test_sandbox_allows_scratch_files_subprocesses_and_locks(boxed: Bench) -> None:
    outcome = boxed.run(
        "import tempfile, multiprocessing\n"
        "open('here', 'w').write('b\\na\\n')\n"
        "print(subprocess.run(['sort', 'here'], capture_output=True, text=True).stdout.split())\n"
        "print(subprocess.run(['awk', 'END {print NR}', 'here'], capture_output=True).stdout)\n"
        "open('run.sh', 'w').write('#!/bin/sh\\necho ran\\n'); os.chmod('run.sh', 0o700)\n"
        "print(subprocess.run(['./run.sh'], capture_output=True, text=True).stdout.strip())\n"
        "with tempfile.NamedTemporaryFile() as file: print(file.name.startswith('/tmp/'))\n"
        "with multiprocessing.get_context('fork').Lock(): print('locked')\n"
        "print(os.getpid() < 100)"
    )
    assert outcome.error == ""
    assert outcome.output.splitlines() == ["['a', 'b']", "b'2\\n'", "ran", "True", "locked", "True"]


# Network -----------------------------------------------------------------------------------------


@pytest.mark.slow
@pytest.mark.parametrize("family", ["tcp", "tcp6", "abstract"])
def test_sandboxed_task_cannot_connect_to_host_sockets(boxed: Bench, family: str) -> None:
    kinds = {
        "tcp": (socket.AF_INET, ("127.0.0.1", 0)),
        "tcp6": (socket.AF_INET6, ("::1", 0)),
        "abstract": (socket.AF_UNIX, f"\0sandbox-{os.getpid()}"),
    }
    kind, address = kinds[family]
    with closing(socket.socket(kind)) as listener:
        try:
            listener.bind(address)
        except OSError as error:
            pytest.skip(f"no {family} here: {error}")
        listener.listen()
        listener.setblocking(False)
        name = listener.getsockname()
        tried = (
            "import socket\n"
            f"with socket.socket({int(kind)}) as caller:\n    caller.connect({name!r})"
        )
        exec(tried)  # The same code connects when it runs outside the sandbox.
        listener.accept()[0].close()
        outcome = boxed.run(tried)
        with pytest.raises(BlockingIOError):
            listener.accept()
    assert "job.py" in outcome.error
    assert SANDBOX_NOTICE in outcome.error


@pytest.mark.slow
def test_sandboxed_task_cannot_resolve_host_names(boxed: Bench) -> None:
    assert "gaierror" in (
        error := boxed.run("import socket; socket.getaddrinfo('a.org', 80)").error
    )
    assert SANDBOX_NOTICE in error


@pytest.mark.slow
def test_sandbox_has_only_a_loopback_interface(boxed: Bench) -> None:
    assert boxed.run("import socket; print(socket.if_nameindex())").output == "[(1, 'lo')]\n"


# Files -------------------------------------------------------------------------------------------


def errors_of(boxed: Bench, statement: str, paths: Iterable[object]) -> dict[str, str]:
    """Run `statement` for each `path` in a single task, and return the errno names by path."""
    outcome = boxed.run(
        f"import errno, shutil\nfor path in {[str(path) for path in paths]!r}:\n"
        f"    try: {statement}; print(path, 'nothing')\n"
        "    except OSError as error: print(path, errno.errorcode[error.errno])"
    )
    assert outcome.error == ""
    return dict(line.rsplit(" ", 1) for line in outcome.output.splitlines())


@pytest.mark.slow
def test_host_files_are_hidden_in_the_sandbox(boxed: Bench, tmp_path: Path) -> None:
    (tmp_path / "secret").write_text(SECRET)
    paths = (tmp_path / "secret", Path.home(), "/etc/shadow", "/etc/passwd", "/home", "/var")
    # Folders that contain Python or the project are visible in the sandbox.
    visible = {*Path(sys.base_prefix).parents, *Path(sys.prefix).parents, *Path(PROJECT).parents}
    absent = [path for path in paths if Path(path) not in visible]
    found = errors_of(boxed, "os.stat(path)", absent)
    assert found == {str(path): "ENOENT" for path in absent}
    error = boxed.run("os.stat('/etc/shadow')").error
    assert "No such file" in error and SANDBOX_NOTICE in error


@pytest.mark.slow
def test_home_folder_in_sandbox_shows_only_paths_to_python_and_the_project(boxed: Bench) -> None:
    home, needed = Path.home(), map(Path, (sys.base_prefix, sys.prefix, PROJECT))
    ways = {path.relative_to(home).parts[0] for path in needed if home in path.parents}
    shown = boxed.run(
        f"import glob; print(sorted(glob.glob('*', root_dir={str(home)!r}, include_hidden=True)))"
    )
    assert shown.output == f"{sorted(ways)}\n"


@pytest.mark.slow
def test_sandboxed_task_cannot_reach_host_files_through_proc_or_symlinks(
    boxed: Bench, tmp_path: Path
) -> None:
    (tmp_path / "secret").write_text(SECRET)
    ways = ("/proc/1/root", "/proc/self/root", "/proc/self/cwd/../..", "/tmp/link", "/dev/..")
    paths = [f"{way}{path}" for way in ways for path in (tmp_path / "secret", "/etc/passwd")]
    link = "os.path.lexists('/tmp/link') or os.symlink('/', '/tmp/link')"
    assert errors_of(boxed, f"{link}; open(path)", paths) == dict.fromkeys(paths, "ENOENT")


@pytest.mark.slow
def test_project_folder_in_sandbox_shows_only_the_packages(boxed: Bench) -> None:
    seen = boxed.run(f"print(sorted(os.listdir({str(PROJECT.parent)!r})))").output
    assert seen in (
        "['dynamo', 'mapreduce']\n",
        "['.venv', 'dynamo', 'mapreduce']\n",
    ) or PROJECT.is_relative_to(sys.prefix)


@pytest.mark.slow
def test_sandboxed_task_cannot_write_outside_its_scratch_folder(boxed: Bench) -> None:
    folders = ("", "/etc", "/usr", "/dev", "/run", PROJECT, sys.prefix, sys.base_prefix)
    new = [f"{folder}/new" for folder in folders]
    known = ["/proc/sys/kernel/hostname", "/proc/self/oom_score_adj", f"{PROJECT}/job.py"]
    found = errors_of(boxed, "open(path, 'a').write('x')", [*new, *known])
    assert set(found.values()) <= {"EROFS", "ENOENT", "EACCES"}
    assert not any(map(os.path.exists, new))
    made = errors_of(boxed, "os.makedirs(path)", ["/var/new", "/home/new", "/srv/new"])
    assert set(made.values()) == {"EROFS"}


@pytest.mark.slow
def test_sandboxed_task_cannot_change_mounts_or_create_user_namespaces(boxed: Bench) -> None:
    mount = "import ctypes; libc = ctypes.CDLL(None, use_errno=True); print(libc.{}, end=' ')"
    calls = [
        # The flags MS_REMOUNT | MS_BIND would make /usr writable.
        "mount(b'none', b'/usr', None, 4128, None)",
        "mount(b'none', b'/mnt', b'tmpfs', 0, None)",
        "umount2(b'/usr', 2)",
        "unshare(0x10000000)",  # CLONE_NEWUSER would make the task root in a new namespace.
    ]
    tried = boxed.run("\n".join(mount.format(call) for call in calls))
    assert tried.error == ""
    assert tried.output.split() == ["-1"] * 4


# Processes ---------------------------------------------------------------------------------------


@pytest.mark.slow
def test_sandboxed_task_cannot_see_signal_or_trace_host_processes(boxed: Bench) -> None:
    outcome = boxed.run(
        f"other = {os.getpid()}\n"
        "print(sorted(int(name) for name in os.listdir('/proc') if name.isdigit())[:2])\n"
        "import ctypes; libc = ctypes.CDLL(None, use_errno=True)\n"
        # Request 16 is PTRACE_ATTACH, which must fail with ESRCH (3).
        "print(libc.ptrace(16, other, None, None), ctypes.get_errno())\n"
        "print(os.path.exists(f'/proc/{other}'))\n"
        "os.kill(other, 0)"
    )
    assert outcome.output.splitlines() == ["[1, 2]", "-1 3", "False"]
    assert "ProcessLookupError" in outcome.error


@pytest.mark.slow
def test_worker_environment_is_hidden_in_the_sandbox(boxed: Bench) -> None:
    assert os.environ["DONOR_SECRET"] == SECRET
    outcome = boxed.run(
        "import glob\n"
        "print(sorted(os.environ))\n"
        "for path in glob.glob('/proc/[0-9]*/environ') + glob.glob('/proc/[0-9]*/cmdline'):\n"
        "    print(path, open(path).read())"
    )
    assert outcome.error == ""
    assert "/proc/1/environ" in outcome.output
    assert SECRET not in outcome.output
    assert "DONOR" not in outcome.output


def living_descendants() -> set[int]:
    families = ({child, *killing.descendants(child)} for child in child_processes())
    return {pid for family in families for pid in family if alive(pid)}


@pytest.fixture
def no_earlier_runs(boxed: Bench) -> None:
    """End the sandboxes of earlier runs, which stay alive until a master reports the runs' end."""
    boxed.executor.forget(boxed.executor.runs)
    wait_until(
        lambda: len(living_descendants()) <= IDLE_PROCESSES, "the end of the parked sandboxes"
    )


@pytest.mark.slow
def test_sandboxed_daemon_ends_with_its_task(boxed: Bench, no_earlier_runs):
    outcome = boxed.run(
        "if os.fork() == 0:\n    os.setsid()\n    if os.fork() == 0:\n"
        f"        {IGNORE.replace(chr(10), chr(10) + ' ' * 8)}\n"
        "        open('daemon', 'w').close(); time.sleep(600)\n    os._exit(0)\n"
        "os.wait()\nwhile not os.path.exists('daemon'): time.sleep(0.01)"
    )
    assert outcome.error == ""
    # A process whose children had to be killed is not used again.
    wait_until(lambda: not living_descendants(), "the end of the whole sandbox")


@pytest.mark.slow
def test_killed_sandboxed_attempt_leaves_no_process(boxed: Bench, no_earlier_runs):
    path = boxed.folder / "store" / "pid"
    daemons = forks_from_daemon_to_daemon(boxed).replace(str(path.parents[1] / "pid"), str(path))
    phase, order = boxed.order(daemons)
    boxed.executor.start(phase, order)
    wait_until(lambda: path.exists() and path.read_text().endswith("\n"), "the daemons")
    boxed.executor.kill(order.attempt)
    wait_until(
        lambda: len(living_descendants()) <= IDLE_PROCESSES, "the end of all but an idle sandbox"
    )
    assert boxed.run("print('next')", number=2).output == "next\n"


@pytest.mark.systems
def test_rapidly_forking_sandboxed_processes_are_killed_with_their_attempt(
    boxed: Bench, no_earlier_runs
):
    phase, order = boxed.order(
        f"open({str(boxed.folder / 'store' / 'begun')!r}, 'w').close()\n"
        f"end = time.time() + {2 * DEADLINE_S}\n"
        "for _ in range(6): os.fork()\n"
        "while time.time() < end:\n    if os.fork(): os._exit(0)\n    time.sleep(0.002)\n"
        "os._exit(0)"
    )
    boxed.executor.start(phase, order)
    wait_until((boxed.folder / "store" / "begun").exists, "the first of them")
    wait_until(lambda: len(living_descendants()) > IDLE_PROCESSES, "some of them")
    boxed.executor.kill(order.attempt)
    wait_until(
        lambda: len(living_descendants()) <= IDLE_PROCESSES, "the end of all but an idle sandbox"
    )


@pytest.mark.slow
@pytest.mark.parametrize(
    ("statement", "manner"),
    [
        ("os._exit(7)", "ended with exit code 7"),
        ("os.kill(os.getpid(), signal.SIGSEGV)", "was killed by SIGSEGV"),
    ],
)
def test_crash_in_sandbox_reports_the_exit_code_or_signal(
    boxed: Bench, statement: str, manner: str
) -> None:
    assert manner in boxed.run(f"print('last words', flush=True)\n{statement}").error


# Sandbox setup and restrictions ------------------------------------------------------------------


@pytest.mark.slow
def test_url_output_in_sandbox_is_refused_with_reason_and_remedy(boxed: Bench) -> None:
    source = "from mapreduce import Mapper\nclass MyMapper(Mapper): ...\n"
    order = map_order(boxed.store, source, reducers=0, output="https://127.0.0.1:9/out")
    boxed.executor.start(*order)
    error = boxed.done.get(timeout=DEADLINE_S).error
    assert "https://127.0.0.1:9/out can't be reached" in error
    assert SANDBOX_NOTICE in error
    assert "dynamo put" in error


def test_sandbox_check_fails_if_bubblewrap_is_missing_or_unusable(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    monkeypatch.setenv("PATH", str(tmp_path))
    with pytest.raises(SandboxFailed, match="bubblewrap is not installed"):
        sandbox.check(WorkerLimits(worker="w1", sandbox="bwrap"))
    refuses = tmp_path / "bwrap"
    refuses.write_text(
        "#!/bin/sh\necho 'bwrap: No permissions to create new namespace' >&2\nexit 1\n"
    )
    refuses.chmod(0o755)
    with pytest.raises(SandboxFailed, match=r"w1 does not start.*No permissions.*sysctl"):
        sandbox.check(WorkerLimits(worker="w1", sandbox="bwrap"))


@pytest.mark.slow
@pytest.mark.parametrize("end", [signal.SIGKILL, None])
def test_sandbox_home_is_deleted_when_worker_exits_or_is_killed(end: int | None) -> None:
    script = (
        "import os\nfrom mapreduce.engine.processes import sandbox\n"
        "with sandbox.home() as home:\n    print(home, flush=True)\n    input()"
    )
    worker = subprocess.Popen(
        [sys.executable, "-c", script], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
    )
    assert worker.stdout and worker.stdin
    with worker:
        home = Path(worker.stdout.readline().strip())
        assert home.is_dir()
        if end:
            worker.send_signal(end)
        else:
            worker.stdin.write("\n")
    wait_until(lambda: not home.exists(), "the end of the folder")


@pytest.mark.slow
@needs_filter
def test_sandbox_refuses_vsock_and_kernel_crypto_sockets(boxed: Bench) -> None:
    """A network namespace does not block AF_VSOCK, which reaches a virtual machine's host."""
    outcome = boxed.run(
        "import socket\nfor family in (40, 38):\n"
        "    try: print(socket.socket(family, socket.SOCK_STREAM))\n"
        "    except OSError as error: print(error.strerror)"
    )
    assert outcome.output == "Address family not supported by protocol\n" * 2


@pytest.mark.slow
@needs_filter
def test_sandbox_blocks_the_kernel_keyring_for_tasks_and_their_subprocesses(boxed: Bench) -> None:
    """Namespaces do not isolate keyrings, so a task could otherwise read its session's keys."""
    numbers = syscalls.REFUSED[os.uname().machine]
    call = f"numbers = {numbers!r}\nimport ctypes; libc = ctypes.CDLL(None, use_errno=True)\n" + (
        "print([n for n, at in numbers.items() if libc.syscall(at, 0, -3, 1, 0, 0) != -1 "
        "or ctypes.get_errno() != 38], libc.getppid() > 0)\n"
    )
    outcome = boxed.run(
        f"{call}subprocess.run(['python3', '-c', {call!r}])\n"
        "try: print(open('/proc/keys').read() or 'nothing')\n"
        "except OSError: print('nothing')"
    )
    assert outcome.output.splitlines() == ["[] True", "[] True", "nothing"]


# Isolation between runs, and forged messages -----------------------------------------------------


@pytest.mark.slow
def test_sandbox_state_is_shared_within_a_run_but_not_between_runs(boxed: Bench) -> None:
    look = (
        "import json; print(hasattr(json, 'mine'), os.path.exists('/tmp/left'))\n"
        "json.mine = open('/tmp/left', 'w')"
    )
    assert boxed.run(look, job="one").output == "False False\n"
    assert boxed.run(look, job="one", number=2).output == "True True\n"
    assert boxed.run(look, job="another").output == "False False\n"


OUTCOME = (
    "import msgspec, socket, struct\n"
    "from mapreduce.engine.scheduling.events import AttemptId, TaskId\n"
    "from mapreduce.features.outcomes import FullResult, Outcome\n"
    "from mapreduce.engine.tasks.progress import AttemptProgress\n"
    "def tell(data):\n"
    "    for fd in map(int, os.listdir('/proc/self/fd')):\n"
    "        try: link = os.readlink(f'/proc/self/fd/{fd}')\n"
    "        except OSError: continue\n"
    "        if link.startswith('socket:'):\n"
    "            os.write(fd, struct.pack('!i', len(data)) + data)\n"
    "    time.sleep(600)\n"
)
SYSTEMS_CASES = ("another's loss", "another's pieces", "too much of itself")
"""Cases marked `systems`, because each restarts the sandbox and similar cases run by default."""
FORGED_MESSAGES = {
    "another's end": (
        "mine = AttemptId(TaskId('victim', 'map', 0), 1)\n"
        "tell(msgspec.msgpack.encode(Outcome(attempt=mine, error='boom')))",
        "sent an invalid message: an outcome of map-00000.1",
    ),
    "another's loss": (
        "mine, lost = AttemptId(TaskId('job.1', 'map', 0), {number}), TaskId('victim', 'map', 0)\n"
        "tell(msgspec.msgpack.encode(Outcome(attempt=mine, error='gone', lost=(lost,))))",
        "sent an invalid message: the loss of map-00000",
    ),
    "another's pieces": (
        "from mapreduce.engine.shuffle.pieces import Piece\n"
        "mine = AttemptId(TaskId('job.1', 'map', 0), {number})\n"
        "result = FullResult(pieces=(Piece(0, 1, 0, 0, 1, 1, 1, origin='other.1:0:1'),))\n"
        "tell(msgspec.msgpack.encode(Outcome(attempt=mine, result=result)))",
        "sent an invalid message: pieces of another run",
    ),
    "too much of itself": (
        "mine = AttemptId(TaskId('job.1', 'map', 0), {number})\n"
        "tell(msgspec.msgpack.encode(AttemptProgress(attempt=mine, status=1000 * 'x')))",
        "sent an invalid message",
    ),
    "nothing": ("tell(b'junk')", "sent an invalid message"),
}


@pytest.mark.slow
@pytest.mark.parametrize(
    "lie",
    [
        pytest.param(n, marks=[pytest.mark.systems] if n in SYSTEMS_CASES else [])
        for n in FORGED_MESSAGES
    ],
)
def test_forged_message_from_user_code_fails_the_sending_attempt(boxed: Bench, lie: str) -> None:
    statements, said = FORGED_MESSAGES[lie]
    outcome = boxed.run(OUTCOME + statements.format(number=1), number=1)
    assert said in outcome.error
    assert boxed.run("pass", number=2).error == ""


def test_variables_reach_bubblewrap_from_a_python_without_memfd_create(monkeypatch) -> None:
    monkeypatch.delattr(os, "memfd_create", raising=False)
    with sandbox.only_inside({"TOKEN": SECRET}) as fd:
        assert os.read(fd, 999).decode() == f"--setenv\0TOKEN\0{SECRET}\0"
        assert os.fstat(fd).st_nlink == 0


def test_symlinked_python_executable_starts_in_the_sandbox(tmp_path, monkeypatch) -> None:
    (link := tmp_path / "python").symlink_to(sys.executable)
    (scratch := tmp_path / "scratch").mkdir()
    monkeypatch.setattr(sys, "executable", str(link))
    command = sandbox.wrapped([str(link), "-c", "print(7)"], str(scratch), UNLIMITED)
    assert subprocess.check_output(command, env={}) == b"7\n"
