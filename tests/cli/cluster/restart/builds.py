"""Build copies of this package that act as two releases, and a `python` script that runs them."""

import shutil
import sys
from pathlib import Path

from dynamo import __version__
from tests.support.paths import ROOT

NEXT_VERSION = f"{__version__}+next"


def build(folder: Path) -> Path:
    """Copy this release into `folder`, with timings that suit a busy machine.

    The servers have long timeouts (`tests.support.serve_patiently`). The nodes run anti-entropy
    more often, because a restart waits for it.
    """
    for package in ("dynamo", "mapreduce"):
        shutil.copytree(ROOT / package, folder / package, ignore=shutil.ignore_patterns("manual"))
    launcher = folder / "mapreduce/cluster/launch/cluster_processes.py"
    edit(launcher, '*python, "-m", ', '*python, "-m", "tests.support.serve_patiently", ')
    edit(launcher, "STOP_S = 10.0", "STOP_S = 120.0")
    edit(
        folder / "dynamo/protocol/settings.py",
        "anti_entropy_s: float = 10.0",
        "anti_entropy_s: float = 2.0",
    )
    raft = folder / "mapreduce/cluster/consensus/raft.py"
    edit(raft, "TIMEOUT_S = (0.6, 1.2)", "TIMEOUT_S = (5.0, 8.0)")
    edit(raft, "SyncObjConf(\n", "SyncObjConf(connectionTimeout=60.0,\n")
    edit(raft, "MAJORITY_LOST_S = 1.0", "MAJORITY_LOST_S = 60.0")
    return folder


def next_build(folder: Path) -> Path:
    """Build a later release that adds an optional field to client, node and worker messages."""
    build(folder)
    edit(folder / "dynamo/release.py", f'= "{__version__}"', f'= "{NEXT_VERSION}"')
    for message in ("Put", "PutReply", "GetReply", "StoreCopies", "StoreCopiesReply", "Gossip"):
        _add_field(folder / "dynamo/protocol/messages.py", message)
    for message in ("Report", "ReportReply"):
        _add_field(folder / "mapreduce/cluster/messages.py", message)
    return folder


def edit(path: Path, old: str, new: str) -> None:
    text = path.read_text("utf-8")
    assert text.count(old) == 1, f"{path} has {old!r} {text.count(old)} times"
    path.write_text(text.replace(old, new), "utf-8")


def _add_field(path: Path, message: str) -> None:
    """Append a field to a message class.

    The default value differs each time, so no encoder can omit the field.
    """
    text = path.read_text("utf-8")
    end = text.index("\n\n\n", text.index(f"\nclass {message}("))
    field = (
        "\n    added: float = __import__('msgspec').field(default_factory=__import__('time').time)"
    )
    path.write_text(text[:end] + field + text[end:], "utf-8")


def install(python: Path, folder: Path) -> Path:
    """Write a script at `python` that runs the build in `folder`.

    Processes that are already running keep their old build.
    """
    python.write_text(f'#!/bin/sh\nPYTHONPATH="{folder}:{ROOT}" exec "{sys.executable}" "$@"\n')
    python.chmod(0o755)
    return python
