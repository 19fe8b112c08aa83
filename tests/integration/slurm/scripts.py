"""Sample user scripts for the Slurm tests, which contain no cluster-specific code."""

from pathlib import Path

PROJECT = {
    ".env": "CURRENCY=euro\n",
    "data/sales/may.txt": "Oslo|3\nRome|4\n",
    "data/sales/june.txt": "Oslo|5\n",
    "data/rate": "2",
    "parsing.py": """
import csv, os, pathlib
csv.register_dialect("bars", delimiter="|")

def row(line):
    town, sold = next(csv.reader([line], "bars"))
    rate = int(pathlib.Path("rate").read_text())
    return {"town": town, "sold": int(sold) * rate, "unit": os.environ["CURRENCY"]}
""",
    "job.py": """
import os, sys
from dotenv import load_dotenv
from mapreduce import Dataset, Job
from mapreduce.errors import OutputExists
import parsing

load_dotenv()
del os.environ["HOME"]
os.chdir("data")
out = sys.argv[1]
rows = Dataset.read("sales").map(parsing.row).persist()
written = rows.write(f"{out}/rows.csv")
print(list(written), written.output == f"{out}/rows.csv")

def by_path(path, content):
    yield path, len(content) + len(os.environ.get("HOME", ""))

sizes = Job("sizes", mapper=by_path, reducer="sum", reducers=2, input_format="whole")
sizes.run("sales/*.txt", output=os.path.abspath(f"{out}/sizes"))
try:
    rows.write(f"{out}/rows.csv")
except OutputExists:
    print("exists")
""",
}

HELD = """
import os, pathlib, socket, time
from mapreduce import Dataset

def work(number):
    os.system(f"echo {number} {socket.gethostname()} >> calls")
    time.sleep(1.1 * (number < 3))  # enough to be saved at once
    while number >= 3 and os.system("test -e go"):
        time.sleep(0.1)
    return str(number)

Dataset.range(6).map(work).write("out", reuse=True, overwrite=True)
"""
"""A script in which three tasks finish and the other three wait for the file `go`.

The tasks access files through a shell, so that these files don't affect reuse.
"""


def write(folder: Path, files: dict[str, str]) -> None:
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)


def contents(folder: Path) -> dict[str, bytes]:
    """Return each file's content by relative path. `_SUCCESS` contains times, so it is blanked."""
    return {
        str(path.relative_to(folder)): b""
        if path.is_dir() or path.name == "_SUCCESS"
        else path.read_bytes()
        for path in folder.rglob("*")
    }
