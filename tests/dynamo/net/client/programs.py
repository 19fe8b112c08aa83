"""Run a client program in a separate Python process."""

import subprocess
import sys

from tests.support.waiting import DEADLINE_S


def run(program, *arguments):
    command = [sys.executable, "-Wignore::DeprecationWarning", "-c", program, *map(str, arguments)]
    ran = subprocess.run(command, capture_output=True, text=True, timeout=DEADLINE_S)
    return ran.returncode, ran.stdout, ran.stderr
