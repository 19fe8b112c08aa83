"""Small mounted file systems that a test can fill or make read-only."""

import os
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.waiting import wait_until


class Volume:
    """A small file system mounted at `folder`."""

    def __init__(self, folder: Path) -> None:
        folder.mkdir(parents=True)
        self.folder = folder
        self.mount()

    def mount(self) -> None:
        self.run("mount", "-t", "tmpfs", "-o", "size=128m", "tmpfs", str(self.folder))

    def unmount(self) -> None:
        """Unmount the volume, retrying because it may stay busy briefly after its users exit."""
        wait_until(self._unmounted, f"the unmounting of {self.folder}")

    def _unmounted(self) -> bool:
        return subprocess.run(["umount", str(self.folder)], capture_output=True).returncode == 0

    def fill(self, but_bytes: int) -> None:
        """Fill the volume until only `but_bytes` are free."""
        room = os.statvfs(self.folder)
        with self._ballast.open("ab") as file:
            if taken_bytes := room.f_bavail * room.f_frsize - but_bytes:
                os.posix_fallocate(file.fileno(), file.tell(), taken_bytes)

    def make_room(self) -> None:
        self._ballast.unlink()

    @property
    def _ballast(self) -> Path:
        return self.folder / "ballast"

    def run(self, *command: str) -> None:
        done = subprocess.run(command, capture_output=True, text=True)
        if done.returncode:
            raise PermissionError(done.stderr.strip())


def mounted(kind: type[Volume], folder: Path) -> Iterator[Volume]:
    try:
        volume = kind(folder)
    except (PermissionError, FileNotFoundError) as error:
        pytest.skip(f"no file system can be mounted here: {error}")
    try:
        yield volume
    finally:
        volume.unmount()
