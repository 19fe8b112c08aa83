"""Looks up remote paths, and never mistakes an error for a missing file.

fsspec's own `exists`, `isfile` and `isdir` return False after any error.
"""

from typing import Any
from urllib.parse import unquote

from mapreduce.data.remote.buckets import has_buckets

WEB = {"http", "https"}


def info(fs: Any, path: str) -> dict[str, Any] | None:
    """Return fsspec's info for a path, or None if the path is missing. Raise any other error."""
    try:
        return dict(fs.info(path))
    except (FileNotFoundError, NotADirectoryError) as error:
        _check_missing(error)
        return None


def exists(fs: Any, path: str) -> bool:
    return info(fs, path) is not None


def is_file(fs: Any, path: str) -> bool:
    return (info(fs, path) or {}).get("type") == "file"


def names_in(fs: Any, folder: str) -> list[str] | None:
    """Return the names in a folder, or None if the folder is missing. Raise any other error."""
    prefix = folder.rstrip("/") + "/"
    try:
        if has_buckets(fs):  # for a missing folder, s3fs's `ls` would list all of its parent
            below = (path[len(prefix) :] for path in fs.find(prefix) if path.startswith(prefix))
            return sorted({name.partition("/")[0] for name in below}) or None
        paths = fs.ls(folder, detail=True)
    except (FileNotFoundError, NotADirectoryError) as error:
        _check_missing(error)
        return None
    names = (entry["name"].rstrip("/").rpartition("/")[2] for entry in paths)
    return list(map(unquote, names) if "://" in folder else names)


def web_failure(error: OSError) -> str:
    """Describe the web server failure behind `error`, or return "" if the file is really missing.

    fsspec raises `FileNotFoundError` for any failure of a web server.
    """
    cause: Any = error.__cause__
    if cause is None or str(error).partition("://")[0] not in WEB:
        return ""
    if status := getattr(cause, "status", None):
        return "" if status in (404, 410) else f"its server answered {status} {cause.message}"
    return str(cause) or type(cause).__name__


def _check_missing(error: OSError) -> None:
    if failure := web_failure(error):
        raise OSError(f"{error}: {failure}") from error.__cause__
