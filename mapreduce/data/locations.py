"""The forms of input and output paths, and the names that are reserved in output folders.

-                             stdin, if the job runs on this machine
/books, /books/*.txt, books   a plain path: in the store if the job runs on a cluster, else local
~/books                       a local path in the home folder
keys:PREFIX                   the plain keys of the store that begin with PREFIX
scan:PREFIX                   the same keys while they change: see `mapreduce.data.inputs.scan`
scan-siblings:, scan-newest:  scans that accept keys with siblings
range:COUNT                   numbers: see `mapreduce.data.inputs.numbers`
items:COUNT:...               a list that is sent with the job: see there, too
SCHEME://...                  an fsspec URL; also a chained one, SCHEME://...::SCHEME://...

If a local file or folder is literally named `scan:user:`, commands and calls that accept local
inputs read it instead of scanning the store. For example, `mapreduce submit` uploads the file.
"""

import glob
import itertools
import os
import posixpath
import re
from pathlib import Path
from typing import Literal
from urllib.parse import unquote

from mapreduce.data.slices import InputSpec, Source
from mapreduce.errors import InputMissing, JobError

Files = Literal["store", "local"]
"""Whether a job's plain paths refer to the store or the local disk. Both may begin with /."""
Archives = tuple[str, ...]
"""The links of a chained URL that follow the path inside the innermost archive."""

STDIN = "-"
KEYS = "keys:"
SCAN = "scan:"
SCAN_SIBLINGS = "scan-siblings:"
SCAN_NEWEST = "scan-newest:"
SCANS = SCAN, SCAN_SIBLINGS, SCAN_NEWEST
RANGE = "range:"
ITEMS = "items:"
SUCCESS = "_SUCCESS"
PUBLISHING = "_PUBLISHING"
UPDATE = "_UPDATE"
TEMPORARY = "_temporary"
RUNS = "_runs"
JOBS = "_jobs"
"""`_runs` and `_jobs` are folders at the top of the store: data between steps, and side files."""

_UNCHAINED = re.compile(r"(file|local|memory|dynamo|https?|s?ftp|s3a?|gs|gcs|abfss?|az|hdfs)://")
"""Matches URLs whose protocol holds files itself, unlike zip or a cache, which wrap a URL."""
_OPEN_FILE = re.compile(r"/dev/(stdin|fd/\d+)$|/proc/(self|\d+)/fd/\d+$")
_URL = re.compile(r"[A-Za-z][A-Za-z0-9+.-]*(://|::.*://)")
_MEMBER = "#!/"
"""Separates an archive's URL from a member's name, where a slash alone would be ambiguous."""


def is_url(path: str) -> bool:
    """Return whether a path is a URL for fsspec.

    >>> is_url("s3://books/emma.txt"), is_url("zip://emma.txt::books.zip"), is_url("std::map")
    (True, True, False)
    """
    return _URL.match(path) is not None


def check_not_collapsed(path: str) -> None:
    """Raise `JobError` if a plain path is a URL whose slashes `pathlib.Path` has merged."""
    if not is_url(path) and _UNCHAINED.match(path.replace(":/", "://", 1)):
        raise JobError(
            f"{path!r} looks like a URL that pathlib.Path has changed: pass the URL as a string, "
            f"or write './{path}' for a local folder of that name"
        )


def is_open_file(path: str) -> bool:
    """Return whether a path is valid in only one process, like stdin or a shell's <(command).

    >>> is_open_file("-"), is_open_file("/dev/fd/63"), is_open_file("/dev/null")
    (True, True, False)
    """
    return path == STDIN or _OPEN_FILE.match(path) is not None


def is_scan(path: str) -> bool:
    """Return whether a path has the form of a scan, and matches no local file or folder."""
    if not path.startswith(SCANS) or is_url(path) or os.path.lexists(path):
        return False
    return not any(glob.iglob(path, recursive=True))  # noqa: PTH207


def is_within_scan(path: str, other: str) -> bool:
    """Return whether `other` is a scan with a shorter prefix, which includes the keys of `path`.

    >>> is_within_scan("scan:user:7", "scan:user:"), is_within_scan("logs/2024", "logs/")
    (True, False)
    """
    return other.startswith(SCANS) and path.startswith(other) and path != other


def source_of(kind: Files, path: str) -> Source:
    """Return the kind of source that an input path refers to.

    `kind` says whether plain paths are local or in the store. If they are local, the name of
    an existing file always means that file, even if it looks like a URL or a prefix.

    >>> source_of("local", "books/*.txt"), source_of("store", "keys:user-"), source_of(
    ...     "store", "range:10")
    ('local', 'key', 'range')
    """
    if not path:
        raise InputMissing(path, "that is an empty path: to read the current folder, write '.'")
    if kind == "local" and os.path.lexists(path):
        return "local"
    if is_url(path):
        return "url"
    check_not_collapsed(path)
    if path.startswith((RANGE, ITEMS)):
        return "range"
    # If a local file had this name, the client would have uploaded it under another path.
    if kind == "store" and path.startswith(SCANS):
        return "scan"
    if not (path.startswith(KEYS) or is_scan(path)):
        return kind
    if kind == "local":
        raise JobError(f"{path!r} names keys of the store: run the job on a cluster")
    return "key"


def source_for(kind: Files, spec: InputSpec) -> Source:
    """Return the kind of source of a job's input. An input on a shared disk is "local"."""
    return "local" if spec.folder else source_of(kind, spec.path)


def is_uploaded(path: str) -> bool:
    """Return whether an input is a relative plain path, which programs upload to a cluster.

    >>> [is_uploaded(path) for path in ("books/*", "/books", "keys:a", "s3://books", "-")]
    [True, False, False, False, False]
    """
    is_plain = source_of("store", path) in ("store", "scan") and not is_scan(path)
    return is_plain and not path.startswith("/") and path != STDIN


def file_name(path: str) -> str:
    """Return a path without its enclosing archive; decode a web URL and drop its query.

    >>> file_name("https://host/year%3D2024/a.csv#top")
    'https://host/year=2024/a.csv'
    >>> file_name("https://host/a.gz?version=2"), file_name("zip://a.gz::file:///all.zip")
    ('https://host/a.gz', 'zip://a.gz')
    """
    if not is_url(path):
        return path
    archive, _, member = path.partition(_MEMBER)
    if member:
        return f"{file_name(archive)}/{member}"
    innermost = next((part for part in links(path) if "://" in part), path)
    return unquote(re.split("[?#]", innermost)[0]) if innermost.startswith("http") else innermost


def member_path(archive: str, name: str) -> str:
    """Return the path of an archive's member, from which `file_name` can recover its name.

    >>> member_path("https://host/all.zip", "a.csv")
    'https://host/all.zip/a.csv'
    >>> member_path("https://host/all.zip?version=2", "a.csv")
    'https://host/all.zip?version=2#!/a.csv'
    """
    path = f"{archive}/{name}"
    return path if file_name(path) == f"{file_name(archive)}/{name}" else archive + _MEMBER + name


def links(url: str) -> list[str]:
    """Split a chained fsspec URL into its parts, from the innermost file outwards.

    Any other URL is one part, even if it contains `::`.

    >>> links("zip://a.txt::file:///b.zip"), links("file:///std::map.txt")
    (['zip://a.txt', 'file:///b.zip'], ['file:///std::map.txt'])
    """
    return [url] if _UNCHAINED.match(url) else url.split("::")


def split_file(path: str) -> tuple[str, str, Archives]:
    """Split a file's path into its folder, its name, and the archives around that folder.

    The caches in a chained URL are left out, because they show the same files.

    >>> split_file("/out/a.csv"), split_file("simplecache::zip://out/a.csv::s3://b/c.zip")
    (('/out', 'a.csv', ()), ('zip://out', 'a.csv', ('s3://b/c.zip',)))
    """
    archives: list[str] = []
    if is_url(path):
        path, *archives = itertools.dropwhile(lambda link: "://" not in link, links(path))
    return *posixpath.split(path), tuple(archives)


def join_file(folder: str, name: str, archives: Archives) -> str:
    """Return the path of a file in a folder from `split_file`, or in a parent of that folder.

    >>> join_file(*split_file("zip://a.csv::b.zip"))
    'zip://a.csv::b.zip'
    """
    if archives and "://" not in folder:  # `posixpath` strips the slashes of an archive's root
        folder += "//"
    return "::".join([posixpath.join(folder, name), *archives])


def paths_in_store(output: str) -> list[str]:
    """Return the store paths that a cluster job with this `output` argument writes to.

    >>> [paths_in_store(out) for out in ("/out", "dynamo://host:7400/out", "s3://out", "keys:a")]
    [['/out'], ['/out'], [], []]
    """
    if not is_url(output):
        return [output] if output.startswith("/") else []
    matches = (re.match(r"dynamo://[^/]*/+(.*)", link, re.DOTALL) for link in links(output))
    return [f"/{match[1]}" for match in matches if match]


def anchored(path: str, folder: str) -> str:
    """Resolve a relative local path against `folder`, even if the path is inside a URL.

    >>> [anchored(path, "/ann") for path in ("out", "/out", "s3://out", "zip://a::file://b.zip")]
    ['/ann/out', '/out', 's3://out', 'zip://a::file:///ann/b.zip']
    """
    *inner, outermost = links(path) if is_url(path) else [path]
    local = outermost.removeprefix("file://")
    if is_url(local) or (inner and local.startswith("~")):  # fsspec expands ~
        return path
    scheme = outermost.removesuffix(local)
    return "::".join([*inner, scheme + str(Path(folder, local))])


def with_home(path: str) -> str:
    """Expand a leading ~ in a local path or a file:// URL. Return any other path unchanged."""
    local = path.removeprefix("file://")
    return path.removesuffix(local) + os.path.expanduser(local)  # noqa: PTH111 - it never raises


def cache_home() -> Path:
    """Return the user's cache folder, ignoring a relative XDG_CACHE_HOME as XDG requires."""
    home = Path(os.environ.get("XDG_CACHE_HOME", ""))
    if not home.is_absolute():
        home = Path(os.path.expanduser("~/.cache"))  # noqa: PTH111 - it never raises
    return home / "dynamo-mapreduce"
