"""Run a user's program in a separate Python process."""

import os
import subprocess
import sys
import textwrap
from pathlib import Path


def program(folder: Path, text: str, **variables: str) -> str:
    """Run `text` as a script in a fresh Python process, and return its standard output."""
    head = "import os, sys\nfrom mapreduce import Dataset, Job\n"
    head += "def in_task(f, **how): return Dataset.range(1).map(lambda _: f()).collect(**how)[0]\n"
    (folder / "program.py").write_text(head + textwrap.dedent(text))
    command = [sys.executable, "program.py"]
    done = subprocess.run(
        command, cwd=folder, env=os.environ | variables, text=True, capture_output=True
    )
    assert done.returncode == 0, done.stderr
    return done.stdout
