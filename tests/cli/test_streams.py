"""Commands with unbuffered streams, as PYTHONUNBUFFERED makes them."""

import select
import signal
import subprocess
import sys

import pytest

from tests.support.waiting import DEADLINE_S

pytestmark = pytest.mark.slow

SIZE = 2 << 20  # more than a pipe holds
PROGRAM = """
import resource, signal, sys, click
from dynamo.cli.mapreduce import main

signal.signal(signal.SIGUSR1, lambda *_: None)
main.command("try")(lambda: exec(sys.argv[1]))
main(["try"])
"""


def start(statement: str, output: object = subprocess.PIPE) -> "subprocess.Popen[bytes]":
    command = [sys.executable, "-u", "-c", PROGRAM, statement]
    return subprocess.Popen(command, stdin=subprocess.PIPE, stdout=output, stderr=output)


@pytest.mark.parametrize(
    "statement",
    [
        f"sys.stdout.buffer.writelines([b'x' * {SIZE}])",
        f"print('x' * {SIZE}, end='')",
        f"click.echo('x' * {SIZE}, nl=False, err=True)",
    ],
)
def test_a_write_that_a_signal_cuts_short_is_completed(statement: str) -> None:
    with start(statement) as command:
        assert select.select([command.stdout, command.stderr], [], [], DEADLINE_S)[0]
        command.send_signal(signal.SIGUSR1)
        assert sum(map(len, command.communicate(timeout=DEADLINE_S))) == SIZE
    assert command.returncode == 0


def test_partial_write_to_stdout_fails_the_command(tmp_path) -> None:
    statement = "resource.setrlimit(resource.RLIMIT_FSIZE, (9, 9)); sys.stdout.write('x' * 10)"
    with (tmp_path / "out").open("wb") as file, start(statement, file) as command:
        assert command.wait(DEADLINE_S) != 0
    assert (tmp_path / "out").read_text() == "x" * 9


def test_a_part_of_a_line_appears_without_a_flush() -> None:
    with start("sys.stdout.write('a'); sys.stdin.read()") as command:
        assert select.select([command.stdout], [], [], DEADLINE_S)[0]
        assert command.communicate(timeout=DEADLINE_S) == (b"a", b"")
