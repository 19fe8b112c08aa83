"""Access to remote file systems (s3://, http://, zip:// ...). Only this package imports fsspec.

    web                 HTTP and HTTPS
    logins, sftp, ftp   servers with one connection, which threads share
    ftp_listings        the listings of an FTP server
    known_hosts, ssh_transport
                        the check of an SFTP server's key
    buckets             object stores
    lookups             whether a path exists, without mistaking an error for "no"
    versions            version strings that reveal when a file has changed

Start with `opened` in this file.

Credentials and options come from fsspec's own configuration: files in ~/.config/fsspec, environment
variables such as FSSPEC_S3_KEY, and whatever each protocol's library reads itself. Every machine
that runs tasks needs this configuration.

The import is slow, so other modules import this package only when they meet a URL.
"""

import contextlib
import functools
import os
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from typing import Any, cast

from fsspec import get_filesystem_class
from fsspec.archive import AbstractArchiveFileSystem
from fsspec.asyn import get_loop
from fsspec.core import url_to_fs
from fsspec.implementations.local import LocalFileSystem

from dynamo import passwords
from dynamo.errors import DynamoError
from dynamo.system.threads import call_here
from mapreduce.data.locations import links
from mapreduce.data.refusals import is_refusal
from mapreduce.data.remote.buckets import delete_files, protocols_of
from mapreduce.data.remote.buckets import has_buckets as has_buckets
from mapreduce.data.remote.ftp import FtpLogin
from mapreduce.data.remote.logins import Login
from mapreduce.data.remote.lookups import WEB
from mapreduce.data.remote.sftp import SftpLogin
from mapreduce.errors import JobError

FileSystem = Any
"""An `fsspec.AbstractFileSystem`; fsspec has no type hints."""
Opened = tuple[FileSystem, str]

_LOGINS: dict[str, type[Login]] = {"sftp": SftpLogin, "ssh": SftpLogin, "ftp": FtpLogin}
_OWN_OPTIONS = {"dynamo": {"strict_listings": False}}
"""A job must list its output during its own commit, and checks its inputs for commits itself."""
_LIBRARIES = {
    **dict.fromkeys(("s3", "s3a"), "s3fs"),
    **dict.fromkeys(WEB, "aiohttp"),
    **dict.fromkeys(("sftp", "ssh"), "paramiko"),
}
"""Protocol -> the library that it needs."""


def opened(url: str, *, refresh: bool = False) -> Opened:
    """Return the file system of a URL, and the URL's path within it.

    fsspec caches file systems, and some of them cache listings. `refresh` clears the listings. An
    archive caches its whole table of contents, so `refresh` opens it again.
    """
    try:
        fs, path = _open(url)
        if refresh and len(links(url)) > 1:
            fs.clear_instance_cache()
            fs, path = _open(url)
    except ImportError as error:
        raise JobError(
            f"{url!r} can't be opened: {error}; {_remedy(url)}, on every machine that runs the "
            "job's tasks"
        ) from error
    except ValueError as error:
        raise JobError(f"{url!r} can't be opened: {error}") from error
    if refresh:
        fs.invalidate_cache()
    return fs, str(path)


def _open(url: str) -> Opened:
    scheme, _, location = url.partition("://")
    if len(links(url)) > 1:
        options = {link.partition("://")[0]: _options_in_chain(link) for link in links(url)}
        return cast(
            Opened, url_to_fs(url, **{name: opts for name, opts in options.items() if opts})
        )
    if scheme in WEB:
        from mapreduce.data.remote import web  # imported late because aiohttp is optional

        return web.WebFileSystem(**web.OPTIONS), url
    if scheme in _LOGINS:
        server, _, path = location.partition("/")  # ? and # are ordinary characters in the path
        return _login(scheme, server, os.getpid()), "/" + path.strip("/")
    own_options = _OWN_OPTIONS.get(scheme, {})
    if "::" not in url:
        return cast(Opened, url_to_fs(url, **own_options))
    # `url_to_fs` would take this path for a chained URL.
    kind: Any = get_filesystem_class(scheme)
    return kind(**kind._get_kwargs_from_urls(url), **own_options), kind._strip_protocol(url)


def _options_in_chain(link: str) -> dict[str, Any]:
    """Return the options for one link of a chained URL, which fsspec opens with its own class."""
    scheme = link.partition("://")[0]
    if scheme in WEB:
        from mapreduce.data.remote import web

        return dict(web.OPTIONS)
    return _LOGINS[scheme].own_options(link) if scheme in _LOGINS else _OWN_OPTIONS.get(scheme, {})


@functools.cache
def _login(scheme: str, server: str, pid: int) -> Login:
    """Return a server's shared login. It is cached by `pid`, so forks don't share a socket."""
    return _LOGINS[scheme](f"{scheme}://{server}")


def _remedy(url: str) -> str:
    """Return advice on installing the library that a URL needs.

    >>> _remedy("s3://bucket/key"), _remedy("gs://bucket/key")
    ('pip install s3fs', 'use pip')
    """
    schemes = [part.partition("://")[0] for part in links(url)]
    library = next((_LIBRARIES[scheme] for scheme in schemes if scheme in _LIBRARIES), None)
    return f"pip install {library}" if library else "use pip"


def url_of(url: str, path: str) -> str:
    """Return the URL of the file at `path` in the file system of `url`.

    >>> url_of("s3://books/*.txt", "books/emma.txt")
    's3://books/emma.txt'
    >>> url_of("zip://*.txt::file:///books.zip", "emma.txt")
    'zip://emma.txt::file:///books.zip'
    >>> url_of("ftp://ann@host/books/*.txt", "/books/emma.txt")
    'ftp://ann@host/books/emma.txt'
    """
    head, *rest = links(url)
    if "://" not in head:
        return f"{head}::{url_of('::'.join(rest), path)}"
    scheme, _, location = head.partition("://")
    if path.startswith("/") and get_filesystem_class(scheme)._get_kwargs_from_urls(head):
        path = location.partition("/")[0] + path  # the URL names a server
    return "::".join([path if "://" in path else f"{scheme}://{path}", *rest])


def delete_folder(url: str) -> None:
    """Delete a folder and everything in it. This also works while the program exits."""
    if not threading.main_thread().is_alive():
        # asyncio looks up host names in a thread pool, and Python's pools now refuse work.
        get_loop().set_default_executor(_NoThreads())
    with job_errors(url, "deleted"):
        delete_files(*opened(url, refresh=True))


class _NoThreads(ThreadPoolExecutor):
    """An executor that makes each call at once. asyncio accepts only this base class."""

    def submit(self, function: Callable[..., Any], /, *args: Any, **kwargs: Any) -> Future[Any]:
        return call_here(functools.partial(function, *args, **kwargs))


def is_http(fs: FileSystem) -> bool:
    return "http" in protocols_of(fs)


def is_local(fs: FileSystem) -> bool:
    return isinstance(fs, LocalFileSystem)


def is_archive(fs: FileSystem) -> bool:
    """Return whether `fs` is an archive, whose members can only be read from their beginning."""
    return isinstance(fs, AbstractArchiveFileSystem)


@contextlib.contextmanager
def job_errors(url: str, participle: str, subject: str | None = None) -> Iterator[None]:
    """Convert any library's errors to `JobError("URL can't be PARTICIPLE: ...")`.

    By default `OSError` passes unchanged, because its message is clear and callers tell "not
    found" from "disk full". It is converted too if `subject`, a prefix such as "the output "
    or "", is given.
    """
    try:
        yield
    except DynamoError:
        raise
    except Exception as error:
        is_clear = isinstance(error, OSError)
        if is_clear and subject is None:
            raise
        hint = "" if is_clear else ", its protocol does not support that"
        reason = str(error) or f"{type(error).__name__}{hint}"
        message = f"{subject or ''}{url!r} can't be {participle}: {reason}"
        raise JobError(message) from safe_cause(url, error)


def safe_cause(url: str, error: Exception) -> Exception | None:
    """Return `error`, or a substitute if its traceback could show a secret of the URL."""
    if passwords.is_in(url) or "${" in url:
        return PermissionError("access was refused") if is_refusal(error) else None
    return error
