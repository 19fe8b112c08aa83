"""Starts this project's programs faster by forking a process that has already imported them.

Imports take 90% of the startup time of a server, command or task process. After `install`,
`subprocess.Popen` requests these programs from a fork server, called a *parent* in the code. This
is a single-threaded process that has imported their modules and only forks. The fork receives the
arguments, environment, working directory, file descriptors, limits, network namespace and session
that a spawned process would have.

A double fork while the caller is a subreaper (prctl(2)) makes the new process the caller's own
child, so waiting and signals work as usual. A server or command first forks its own fork server for
the programs that it starts.

A fork differs in three ways: its modules are already imported, its hash seed is 0, and a node does
not mistake a busy machine for a slow disk. Other programs are spawned normally, as are those
started through `sh` or `bwrap` or with different `_READ_AT_START` variables.

This file is also the fork server's program. It imports nothing from `tests`, because a task process
would treat that as a user module.
"""

import builtins
import contextlib
import ctypes
import fcntl
import gc
import importlib
import inspect
import os
import pickle
import re
import resource
import runpy
import shutil
import signal
import socket
import subprocess
import sys
import threading
import warnings
from collections.abc import Iterator
from pathlib import Path
from types import ModuleType, SimpleNamespace

Modules = tuple[str, ...]

_NEED_THE_CORE: Modules = (
    "mapreduce.engine.shuffle.pairs.byte_buffer",
    "mapreduce.engine.shuffle.pairs.byte_groups",
)
_OPTIONAL: Modules = (*_NEED_THE_CORE, "dynamo.disk.leveldb", "duckdb")
"""Modules that not every installation can import."""

TASKS: Modules = (
    "mapreduce.executor.templates.template",
    "mapreduce.data.outputs.folder",
    *_NEED_THE_CORE,
    "mapreduce.runners.local.packstore",
)
PROGRAMS: Modules = (
    *TASKS,
    "cloudpickle",
    "mapreduce.dataset.plan.chains",
    "mapreduce.dataset.plan.row_joins",
    "mapreduce.dataset.shuffles.aggregation",
    "mapreduce.dataset.shuffles.joins",
    "mapreduce.dataset.verbs.rows",
    "mapreduce.dataset.verbs.writers",
    "mapreduce.executor.warm.resting",
)
TABLES: Modules = (
    *PROGRAMS,
    "duckdb",
    "mapreduce.data.columnar.folds",
    "mapreduce.data.columnar.joins",
    "mapreduce.data.formats.arrow.tables",
    "mapreduce.data.formats.parquet.reading",
    "mapreduce.data.formats.parquet.writing",
    "numpy.random",
    "pandas",
)
"""The modules preloaded for a template process that would import pandas anyway.

These libraries keep the thread counts that the first such process requested.
"""
LOCAL_RUNS: Modules = (
    *TASKS,
    "dynamo.cli.mapreduce",
    "dynamo.cli.jobs.job_description",
    "dynamo.cli.jobs.run",
    "dynamo.cli.views.job_view",
    "mapreduce.runners.local.runner",
    "psutil",
    "rich.progress",
)
"""The modules preloaded for `mapreduce run`. Local tasks must not load gevent or zerorpc."""
CLUSTERS: Modules = (
    *LOCAL_RUNS,
    "dynamo.cli.dynamo",
    "dynamo.cli.cluster.up_down",
    "dynamo.cli.jobs.control",
    "dynamo.cli.jobs.submit",
    "dynamo.disk.leveldb",
    "dynamo.net.client",
    "dynamo.net.server.node_server",
    "encodings.idna",
    "mapreduce.cluster.launch.worker_sandbox",
    "mapreduce.cluster.master.server",
    "mapreduce.cluster.worker.server",
)

_OUR_MODULES = re.compile(r"mapreduce|(dynamo\.cli|mapreduce\.cluster)\..*|tests.*\.serv\w+")
_READ_AT_START = re.compile(rb"(PYTHON|LC_|MALLOC_|GEVENT).*|LANG|LD_PRELOAD|TZ|MAPREDUCE_CORE")
"""Matches variables that Python, the C library or an imported module reads before the fork.

LD_LIBRARY_PATH is left out because importing OpenCV changes it, which would disable all later
forks.
"""
_SEED = {b"PYTHONHASHSEED": b"0"}
_OVERDUE_S = 60.0
_TITLE_BYTES, _VARIABLES_BYTES = 4096, 65536
"""The space that a fork server reserves for its forks' `cmdline` and `environ` in /proc."""
_LIMITS = {number for name, number in vars(resource).items() if name.startswith("RLIMIT_")}
_NETWORK = Path("/proc/thread-self/ns/net")
_PR_SET_CHILD_SUBREAPER, _PR_GET_CHILD_SUBREAPER = 36, 37

_libc = ctypes.CDLL(None)
_spawn = subprocess.Popen._execute_child
_spawn_signature = inspect.signature(_spawn)


def modules_for(words: list[str]) -> Modules | None:
    """Return the modules to preload for `python WORDS`, or None if the program must be spawned."""
    match words:
        case ["-P", "-c", code, *_] if "mapreduce.executor" in code:
            return TASKS
        case ["-P", "-c", code, *rest] if "dynamo.cli" in code:
            pass
        case ["-P", "-m", name, *rest] | ["-m", name, *rest] if _OUR_MODULES.fullmatch(name):
            pass
        case [script, *rest] if script in _scripts():
            pass
        case _:
            return None
    return LOCAL_RUNS if rest[:1] == ["run"] else CLUSTERS


def _scripts() -> list[str]:
    return [str(Path(sys.executable).with_name(name)) for name in ("dynamo", "mapreduce")]


# The process that calls Popen --------------------------------------------------------------------


class ForkServers:
    """The fork servers of one process. Each server starts when it is first needed."""

    def __init__(self, only: socket.socket | None = None) -> None:
        """If `only` is given, use the fork server at that socket for all programs."""
        self.are_used = True
        """Whether forking is enabled. If false, all programs are spawned."""
        self._only = only
        self._for_tasks = TASKS
        self._started: dict[Modules, tuple[subprocess.Popen, socket.socket]] = {}
        self._lock = threading.Lock()

    def install(self) -> None:
        """Patch `subprocess.Popen` in this process to use the fork servers. Requires Linux."""
        usual = _circumstances(dict(os.environb))

        def execute_child(popen: subprocess.Popen, *given: object) -> None:
            call = SimpleNamespace(**_spawn_signature.bind(popen, *given).arguments)
            request = self.are_used and _request(call)
            if not request or _circumstances(request.variables) != usual:
                return _spawn(popen, *given)
            request.preloaded = self._for_tasks if request.modules == TASKS else request.modules
            popen.pid, popen._child_created = self._fork(request, call), True
            return popen._close_pipe_fds(
                call.p2cread,
                call.p2cwrite,
                call.c2pread,
                call.c2pwrite,
                call.errread,
                call.errwrite,
            )

        subprocess.Popen._execute_child = execute_child

    def choose_for_templates(self) -> None:
        """Start each template process from the fork server that preloads most of its imports."""
        from mapreduce.executor import launching
        from mapreduce.executor.templates import pool

        def start_first(origin: launching.Origin) -> None:
            if not self.are_used:  # choosing a fork server must wait for the job's imports
                start_early(origin)

        def template(fd: int, mark: str, origin: launching.Origin) -> subprocess.Popen:
            if "cloudpickle" in origin.engine:
                self._for_tasks = TABLES if "pandas" in origin.libraries else PROGRAMS
            try:
                return start(fd, mark, origin)
            finally:
                self._for_tasks = TASKS

        start, launching.template = launching.template, template
        start_early, pool.start_first = pool.start_first, start_first

    def close(self) -> None:
        self.are_used = False
        while self._started:
            _, (process, control) = self._started.popitem()
            control.close()
            process.kill()
            process.wait()

    def _fork(self, request: SimpleNamespace, call: SimpleNamespace) -> int:
        streams = enumerate((call.p2cread, call.c2pwrite, call.errwrite))
        fds = {number: number if fd == -1 else fd for number, fd in streams}
        fds |= {fd: fd for fd in call.pass_fds if fd > 2}
        request.fds = list(fds)
        with contextlib.ExitStack() as stack:
            folder = os.open(call.cwd or ".", os.O_PATH | os.O_DIRECTORY)
            stack.callback(os.close, folder)
            network = stack.enter_context(_NETWORK.open("rb")).fileno()
            channel, its_end = map(stack.enter_context, _socket_pair())
            with self._lock:
                control = self._only or self._parent(request)
                with _as_subreaper():
                    socket.send_fds(control, [b"."], [its_end.fileno()])
                    its_end.close()
                    assert channel.recv(1), f"the parent of {request.words} has ended"
            socket.send_fds(channel, [pickle.dumps(request)], [folder, network, *fds.values()])
            pid = channel.recv(32)
            assert pid, f"the fork for {request.words} has failed"
            return int(pid)

    def _parent(self, request: SimpleNamespace) -> socket.socket:
        if request.preloaded not in self._started:
            control, its_end = _socket_pair()
            with its_end:
                process = subprocess.Popen(
                    [sys.executable, "-P", __file__, " " * _TITLE_BYTES, *request.preloaded],
                    env={**request.variables, **_SEED, b"ROOM": b" " * _VARIABLES_BYTES},
                    cwd=Path(__file__).parents[2],
                    stdin=its_end,
                    stdout=subprocess.DEVNULL,
                    process_group=0,  # keeps Ctrl-C from reaching the fork server
                )
            self._started[request.preloaded] = process, control
        return self._started[request.preloaded][1]


def _request(call: SimpleNamespace) -> SimpleNamespace | None:
    """Return the fork request for a `Popen` call, or None if the program must be spawned."""
    special = (call.executable, call.preexec_fn, call.gid, call.gids, call.uid)
    if call.shell or not call.close_fds or any(one is not None for one in special):
        return None
    program, *words = map(os.fsdecode, call.args if type(call.args) in (list, tuple) else [""])
    if program in ("dynamo", "mapreduce"):
        program = shutil.which(program, path=os.pathsep.join(os.get_exec_path(call.env)))
    words = words if program == sys.executable else [program, *words]
    if program not in (sys.executable, *_scripts()) or not (modules := modules_for(words)):
        return None
    given = os.environb if call.env is None else call.env
    variables = {os.fsencode(name): os.fsencode(value) for name, value in given.items()}
    block = _block(variables)
    is_valid = block.count(0) == len(variables) and b"=" not in b"".join(variables)
    if not is_valid or len(block) > _VARIABLES_BYTES:
        return None
    umask = re.search(rb"Umask:\s*(\d+)", Path("/proc/self/status").read_bytes())[1]
    return SimpleNamespace(
        words=words,
        modules=modules,
        variables=variables,
        has_own_session=call.start_new_session,
        group=os.getpgrp() if call.process_group == -1 else call.process_group,
        umask=int(umask, 8) if call.umask == -1 else call.umask,
        limits={number: resource.getrlimit(number) for number in _LIMITS},
        cpus=os.sched_getaffinity(0),
        blocked=signal.pthread_sigmask(signal.SIG_BLOCK, []),
        ignored={one for one in signal.valid_signals() if signal.getsignal(one) == signal.SIG_IGN},
    )


def _circumstances(variables: dict[bytes, bytes]) -> object:
    """Return the state that a fork can't change, which must match that of the fork server."""
    read = {name: value for name, value in variables.items() if _READ_AT_START.fullmatch(name)}
    return _SEED | read, os.getpid(), os.getsid(0), os.geteuid(), sys.executable


def _socket_pair() -> tuple[socket.socket, socket.socket]:
    return socket.socketpair(type=socket.SOCK_SEQPACKET)


def _block(variables: dict[bytes, bytes]) -> bytes:
    return b"".join(b"%s=%s\0" % pair for pair in variables.items())


@contextlib.contextmanager
def _as_subreaper() -> Iterator[None]:
    before = ctypes.c_int()
    _libc.prctl(_PR_GET_CHILD_SUBREAPER, ctypes.byref(before), 0, 0, 0)
    _libc.prctl(_PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)
    try:
        yield
    finally:
        _libc.prctl(_PR_SET_CHILD_SUBREAPER, before.value, 0, 0, 0)


# The fork server and its forks -------------------------------------------------------------------


def _serve() -> socket.socket:
    """Fork once for each socket received on stdin, and exit at EOF. Only the forks return."""
    control = socket.socket(fileno=0)
    while fds := socket.recv_fds(control, 1, 1)[1]:
        channel = socket.socket(fileno=fds[0])
        if (between := os.fork()) == 0:
            if os.fork():
                os._exit(0)
            control.detach()
            return channel
        os.waitpid(between, 0)
        with channel, contextlib.suppress(OSError):
            channel.send(b".")  # tells the caller that the fork is now its child
    os._exit(0)


def _become_requested(channel: socket.socket) -> list[str]:
    """Set up this fork as the caller requested, and return its arguments after `python`."""
    message, fds, _, _ = socket.recv_fds(channel, 1 << 20, 250)
    if not message:  # the caller was interrupted
        os._exit(1)
    request = pickle.loads(message)
    folder, network, *passed = fds
    if not os.path.samestat(os.fstat(network), _NETWORK.stat()):
        assert _libc.setns(network, 0) == 0, "the caller's network is out of reach"
    if request.has_own_session:
        os.setsid()
    else:
        os.setpgid(0, request.group)
    control = None
    if request.modules != TASKS:
        control, its_end = _socket_pair()
        if os.fork() == 0:
            os.setpgid(0, 0)
            with open(os.devnull, "wb") as nothing:  # noqa: PTH123
                for number, fd in enumerate((its_end, nothing, nothing)):
                    os.dup2(fd.fileno(), number)
            for fd in (*fds, channel.detach(), control.detach(), its_end.detach()):
                os.close(fd)
            return _become_requested(_serve())
        its_end.close()
    _take_over(request)
    os.fchdir(folder)
    os.close(folder)
    os.close(network)
    above = max(request.fds) + 1
    channel = socket.socket(fileno=_moved(channel.detach(), above))
    if control:
        ForkServers(socket.socket(fileno=_moved(control.detach(), above))).install()
    for number, fd in zip(request.fds, [_moved(fd, above) for fd in passed], strict=True):
        os.dup2(fd, number)
        os.close(fd)
    _open_streams()
    with channel:
        channel.send(b"%d" % os.getpid())
    return request.words


def _moved(fd: int, lowest: int) -> int:
    moved = fcntl.fcntl(fd, fcntl.F_DUPFD_CLOEXEC, lowest)
    os.close(fd)
    return moved


def _take_over(request: SimpleNamespace) -> None:
    os.environb.clear()
    os.environb.update(request.variables)
    _show([sys.executable, *request.words], request.variables)
    os.umask(request.umask)
    os.sched_setaffinity(0, request.cpus)
    for number, limits in request.limits.items():
        resource.setrlimit(number, limits)
    signal.signal(signal.SIGINT, signal.default_int_handler)
    for number in request.ignored:
        signal.signal(number, signal.SIG_IGN)
    signal.pthread_sigmask(signal.SIG_SETMASK, request.blocked)


def _show(command: list[str], variables: dict[bytes, bytes]) -> None:
    """Overwrite the memory that /proc shows as `cmdline` and `environ`, as setproctitle(3) does.

    The C library must no longer refer to the environment variables in that memory.
    """
    fields = Path("/proc/self/stat").read_bytes().rpartition(b")")[2].split()
    start, end, variables_start, variables_end = map(int, fields[45:49])
    # If the last byte is not zero, the kernel shows the text up to the first zero.
    title = os.fsencode(" ".join(command))[: _TITLE_BYTES - 1] + b"\0"
    ctypes.memmove(start, title.ljust(end - start), end - start)
    size = variables_end - variables_start
    ctypes.memmove(variables_start, _block(variables).ljust(size, b"\0"), size)


def _open_streams() -> None:
    """Reopen the standard streams, whose buffering was chosen for the fork server's files."""
    for fd, name in enumerate(("stdin", "stdout", "stderr")):
        old = getattr(sys, name)
        buffering = 0 if fd and old.write_through else -1
        file = open(fd, "wb" if fd else "rb", buffering, closefd=False)  # noqa: SIM115
        getattr(file, "raw", file).name = f"<{name}>"
        by_line = buffering != 0 and (fd == 2 or file.isatty())
        new = type(old)(file, old.encoding, old.errors, "\n", by_line, old.write_through)
        new.mode = old.mode
        setattr(sys, name, new)
        setattr(sys, f"__{name}__", new)


def _run(words: list[str]) -> None:
    """Run the program in this process, as `python WORDS` would."""
    main = sys.modules["__main__"] = ModuleType("__main__")
    main.__builtins__ = builtins
    sys.orig_argv = [sys.executable, *words]
    match words:
        case ["-P", "-c", code, *rest]:
            sys.argv[:] = ["-c", *rest]
            exec(compile(code, "<string>", "exec"), vars(main))
        case ["-P", "-m", name, *rest] | ["-m", name, *rest]:
            sys.argv[:] = ["-m", *rest]
            sys.path[:0] = [] if words[0] == "-P" else [str(Path.cwd())]
            if not hasattr(sys.modules.get(name), "__path__"):
                sys.modules.pop(name, None)
            runpy._run_module_as_main(name)
        case [script, *_]:
            sys.argv[:] = words
            sys.path.insert(0, str(Path(script).parent))
            main.__file__ = script
            exec(compile(Path(script).read_bytes(), script, "exec"), vars(main))


def _save_coverage_before_reports() -> None:
    """Make task processes save their coverage before each result, because SIGKILL ends them."""
    from coverage import Coverage

    from mapreduce.executor import child

    send = child.Child._send

    def save_and_send(self: child.Child, message: object) -> None:
        if not isinstance(message, child.AttemptProgress):
            Coverage.current().save()
        send(self, message)

    child.Child._send = save_and_send
    Coverage.current().save()  # otherwise every fork would save the imports again


if __name__ == "__main__":
    gc.disable()
    for module in sys.argv[2:]:
        try:
            importlib.import_module(module)
        except ImportError:
            if module not in _OPTIONAL:
                raise
    if disk_watch := sys.modules.get("dynamo.protocol.cluster.disk_watch"):
        disk_watch.OVERDUE_S = _OVERDUE_S
    if "COVERAGE_PROCESS_CONFIG" in os.environ:
        _save_coverage_before_reports()
    assert threading.active_count() == 1, "an import has started a thread"
    warnings.filterwarnings("ignore", ".* is multi-threaded")  # as template processes do
    os.environb.clear()
    _show([sys.executable, __file__], {})
    gc.freeze()
    gc.enable()
    _run(_become_requested(_serve()))
