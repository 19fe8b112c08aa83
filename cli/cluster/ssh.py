"""Runs commands on other hosts with the system's ssh.

`dynamo.config.HostConfig` has a host's settings from cluster.ini. ssh runs without prompts: it uses
the keys and known hosts in the user's ~/.ssh.
"""

import contextlib
import re
import shlex
import subprocess
import threading
from collections.abc import Callable, Iterator
from typing import IO, NamedTuple

from dynamo.cli.errors import CommandError
from dynamo.config import HostConfig

CONNECT_S = 10
OPTIONS = (
    *("-o", "BatchMode=yes"),
    *("-o", f"ConnectTimeout={CONNECT_S}"),
    *("-o", "ServerAliveInterval=5"),
    *("-o", "ServerAliveCountMax=3"),
)
"""Default ssh options. They follow those from cluster.ini, because the first value wins."""
UNREACHABLE = 255
"""The exit status when ssh itself fails. Any other status comes from the remote command."""
BEGINNING = "--- mapreduce begins here ---"
"""A marker line that separates a script's output from, say, a greeting in ~/.bashrc."""

OnLine = Callable[[str], None]


class HostUnreachable(CommandError):
    """ssh could not connect or log in, so nothing has run on the host."""


class CommandResult(NamedTuple):
    """Exit status and output of a command that has ended."""

    status: int
    lines: list[str]
    errors: list[str]


def run(
    host: HostConfig, script: str, stdin: bytes | None = b"", on_line: OnLine | None = None
) -> CommandResult:
    """Run an sh script on a host.

    If `stdin` is None, the script's input stays open until the script or ssh ends, so that
    the script can notice when its caller is gone.

    `on_line` is called with each line of output. Raises `HostUnreachable` if ssh can't connect,
    and `CommandError` if it loses the connection.
    """
    begin = f"for to in 1 2; do printf '\\n{BEGINNING}\\n' >&$to; done"
    command = ["ssh", *host.ssh_options, *OPTIONS, "--", host.ssh]
    command.append(for_any_shell(f"{begin}; {script}"))
    try:
        with _started(command) as process:
            ended = _communicate(process, stdin, on_line)
    except FileNotFoundError:
        raise CommandError("the command ssh was not found; install the OpenSSH client") from None
    if ended.status != UNREACHABLE:
        return CommandResult(
            ended.status, _script_output(ended.lines), _script_output(ended.errors)
        )
    why = " ".join(_script_output(ended.errors)[-1:]) or "no error message"
    if BEGINNING in ended.lines:
        raise CommandError(f"host {host.name}: ssh lost the connection to {host.ssh}: {why}")
    raise HostUnreachable(f"host {host.name}: ssh can't connect to {host.ssh}: {why}")


def mapreduce_on(host: HostConfig) -> str:
    """Return the shell words that run `mapreduce` on a host."""
    return f"{shell_path(host.python)} -P -m mapreduce" if host.python else "mapreduce"


def for_any_shell(script: str) -> str:
    r"""Return a command line that runs `script` in sh, whatever the user's login shell is.

    The login shell parses the line first, and tcsh and fish have their own quoting rules, so
    special characters are encoded as printf escapes.

    >>> print(for_any_shell("echo 'hi!'"))
    sh -c 'eval "$(printf "$1")"' sh 'echo \047hi\041\047'
    """
    escaped = re.sub(rb"[^ -~]|[!'%\\]", lambda byte: b"\\%03o" % ord(byte[0]), script.encode())
    return f"""sh -c 'eval "$(printf "$1")"' sh '{escaped.decode()}'"""


@contextlib.contextmanager
def _started(command: list[str]) -> Iterator[subprocess.Popen[bytes]]:
    """Start a process with pipes, and terminate it if the block raises."""
    pipe = subprocess.PIPE
    with subprocess.Popen(command, stdin=pipe, stdout=pipe, stderr=pipe) as process:
        _running.append(process)
        try:
            yield process
        except BaseException:
            process.terminate()
            raise
        finally:
            _running.remove(process)


_running: list[subprocess.Popen[bytes]] = []


def hang_up() -> None:
    """Terminate the ssh processes of all threads."""
    for process in list(_running):
        process.terminate()


def _communicate(
    process: subprocess.Popen[bytes], stdin: bytes | None, on_line: OnLine | None
) -> CommandResult:
    assert process.stdin and process.stdout and process.stderr
    errors: list[str] = []
    reading = threading.Thread(target=_read, args=(process.stderr, errors.append), daemon=True)
    reading.start()
    if stdin is not None:
        with contextlib.suppress(BrokenPipeError):
            process.stdin.write(stdin)
        with contextlib.suppress(BrokenPipeError):
            process.stdin.close()
    lines: list[str] = []

    def take(line: str) -> None:
        if on_line and BEGINNING in lines:
            on_line(line)
        lines.append(line)

    _read(process.stdout, take)
    reading.join()
    return CommandResult(process.wait(), lines, errors)


def _script_output(lines: list[str]) -> list[str]:
    """Return the lines after the `BEGINNING` marker, or all lines if the script never started."""
    return lines[lines.index(BEGINNING) + 1 :] if BEGINNING in lines else lines


def _read(stream: IO[bytes], take: OnLine) -> None:
    for line in stream:
        take(line.decode(errors="replace").rstrip())


def shell_path(text: str) -> str:
    """Quote a path for the shell of another host, where ~/ is the home folder there.

    >>> print(shell_path("~/my cluster"), shell_path("/srv/x"))
    "$HOME"/'my cluster' /srv/x
    """
    if text.startswith("~/"):
        return '"$HOME"/' + shlex.quote(text.removeprefix("~/"))
    return shlex.quote(text)
