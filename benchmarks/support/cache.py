"""The cache of benchmark inputs, which are generated once into a folder that git ignores."""

from collections.abc import Callable
from pathlib import Path

FOLDER = Path(__file__).parents[1] / ".cache"


def made(name: str, write: Callable[[Path], None], folder: Path = FOLDER) -> Path:
    """Return the path of `name` in the cache, calling `write` to create it if it is missing."""
    path = folder / name
    if not path.exists():
        folder.mkdir(exist_ok=True)
        (folder / ".gitignore").write_text("*\n")
        unfinished = path.with_suffix(".unfinished")
        write(unfinished)
        unfinished.replace(path)
    return path
