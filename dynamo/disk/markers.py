"""Files in a node's data folder that record a finding by existing, so that it survives a crash."""

from dataclasses import dataclass
from pathlib import Path

from dynamo.system import lookup
from dynamo.system.atomic import sync_folder


@dataclass(frozen=True)
class Marker:
    """The marker file `name`. Creating and deleting it are durable."""

    name: str

    def create(self, folder: Path) -> None:
        (folder / self.name).touch()
        sync_folder(folder)

    def is_in(self, folder: Path) -> bool:
        return lookup.exists(folder / self.name)

    def delete(self, folder: Path) -> None:
        try:
            (folder / self.name).unlink()
        except FileNotFoundError:
            return
        sync_folder(folder)
