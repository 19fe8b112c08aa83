"""Prints the interpreter with which the Makefile creates its virtual environment.

    python3 .ci/choose_python.py VERSION

VERSION is the newest Python for which a storage engine has a wheel. A later Python is chosen only
if pip can build plyvel for it. Otherwise the script chooses an older Python on PATH, or else fails
with the command that installs the missing headers. It installs nothing itself.
"""

import os
import shlex
import shutil
import subprocess
import sys
import sysconfig
from pathlib import Path

OLDEST_MINOR = 11
VERSION = sysconfig.get_python_version()
INCLUDE = Path(sysconfig.get_path("include"))


def succeeds(command: list[str], stdin: bytes = b"") -> bool:
    try:
        return subprocess.run(command, input=stdin, capture_output=True).returncode == 0
    except FileNotFoundError:
        return False


def can_build_plyvel() -> bool:
    compiler = os.environ.get("CXX") or sysconfig.get_config_var("CXX")
    flags = os.environ.get("CPPFLAGS", "")
    command = [*shlex.split(f"{compiler} {flags}"), f"-I{INCLUDE}", "-E", "-x", "c++", "-"]
    return succeeds(command, b"#include <Python.h>\n#include <leveldb/db.h>\n")


def install_command(with_wheels: str) -> str:
    if sys.platform == "darwin":  # The compiler does not search Homebrew's headers by default.
        return f"brew install python@{with_wheels}"
    lacks_python = not (INCLUDE / "Python.h").exists()
    if shutil.which("dnf"):
        command, python_headers = "dnf install gcc-c++ leveldb-devel", f" python{VERSION}-devel"
    else:
        command, python_headers = "apt-get install g++ libleveldb-dev", f" python{VERSION}-dev"
    return f"sudo {command}{python_headers if lacks_python else ''}"


def chosen(with_wheels: str) -> str:
    newest_minor = int(with_wheels.partition(".")[2])
    if sys.version_info.minor <= newest_minor or can_build_plyvel():
        return sys.executable
    problem = f"On Python {VERSION}, the storage engine needs a C++ compiler and LevelDB's headers"
    for minor in range(newest_minor, OLDEST_MINOR - 1, -1):
        older = f"python3.{minor}"
        # Version managers also put commands for inactive versions on PATH, so run the command.
        if succeeds([older, "-c", "import ensurepip"]):
            print(f"{problem}. They are missing, so {older} is used instead.", file=sys.stderr)
            return older
    sys.exit(f"{problem}. Run this command, and try again:\n    {install_command(with_wheels)}")


if __name__ == "__main__":
    print(chosen(sys.argv[1]))
