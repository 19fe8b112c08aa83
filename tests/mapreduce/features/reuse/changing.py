"""A job of two tasks, between which a file changes that only another process reads."""

import subprocess
from typing import NamedTuple

from tests.mapreduce.features.reuse.rows import hidden_path


class Change(NamedTuple):
    """How a job refers to its rate, and the shell commands that change and restore the rate."""

    mention: str = ""
    declared: str = ""
    change: str = "printf new > data/rate.db"
    restore: str = "printf old > data/rate.db"
    read: str = "cat data/rate.db"


CHANGES = {
    "mentioned file": Change(mention="data/rate.db"),
    "mentioned link": Change(
        mention="link.db",
        change="ln -sfn other.db link.db",
        restore="ln -sfn data/rate.db link.db",
        read="cat link.db",
    ),
    "declared file": Change(declared="data/rate.db"),
    "declared folder": Change(declared="data"),
    "file that is deleted from a declared folder": Change(
        declared="data", change="rm data/rate.db", read="cat data/rate.db || printf new"
    ),
}

SOURCE = """
import mapreduce, subprocess

def rate(line):
    mention = {mention!r}
    yield line, subprocess.check_output(["sh", {script}, line], text=True)

job = mapreduce.Job("words", mapper=rate, reducers=0, task_per_file=True, depends_on={declared!r})
"""


class ChangingJob:
    def __init__(self, folder, place, name):
        self._folder = folder
        self._place = place
        self._change = change = CHANGES[name]
        for path, text in {"in/a": "a", "in/b": "b", "data/more": "", "other.db": "new"}.items():
            (folder / path).parent.mkdir(exist_ok=True)
            (folder / path).write_text(text)
        (folder / "data/rate.db").write_text("old")
        (folder / "link.db").symlink_to("data/rate.db")
        self.source = folder / "job.py"
        self.source.write_text(
            SOURCE.format(
                mention=change.mention and str(folder / change.mention),
                script=hidden_path(folder / "script"),
                declared=[str(folder / change.declared)] if change.declared else [],
            )
        )

    def run(self, *flags, changes=False, fails=False):
        """Run the job. Its second task first changes the rate, and then fails, if so desired."""
        second = [self._change.change] * changes + ["exit 1"] * fails
        script = f"cd {self._folder}; if [ $1 = b ]; then {'; '.join(second) or ':'}; fi\n"
        (self._folder / "script").write_text(script + self._change.read)
        return self._place.run(self.source, self._folder / "in", ["--max-attempts", "1", *flags])

    def restore(self):
        subprocess.run(self._change.restore, shell=True, cwd=self._folder, check=True)

    def rates(self, ran):
        return [ran.files[name].decode().split()[1] for name in sorted(ran.files)]
