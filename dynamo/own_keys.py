"""Distinguishes the cluster's internal keys from those of applications.

    /PATH                     the manifest of a file
    file:{...}, file-meta:    chunks, and records about them: see `dynamo.files.catalog.keys`
    job:, piece:              jobs and their data: see `mapreduce.engine.plan.store_keys`
    access:                   users, and the rules and sizes of folders

An application's key may have the same prefix, as piece:rook and job:42:owner do. Where a mistake
would lose such a key, `is_own` and `is_transient` match the exact forms. Elsewhere the prefix
decides. Don't unify the prefix lists: extending one would refuse keys that programs already use.
"""

import re

PEOPLE = "access:people"
FOLDER_RULES = "access:folders"
FOLDER_SIZES = "access:sizes"

# Prefixes, by purpose ----------------------------------------------------------------------------

OF_ADMINS = (PEOPLE, FOLDER_RULES, FOLDER_SIZES)
"""The prefixes that require the admin role to write, in a cluster with access keys."""
OF_SERVERS = ("job:", "piece:")
"""The prefixes that require the server role to write, in a cluster with access keys."""

DATA = ("file:{", "piece:{")
"""The prefixes of chunks and pieces. Requests for these keys are bulk work."""
RECORDS = ("job:", "file-meta:", "access:")
"""The prefixes of journals, leases and similar records, whose requests are never throttled."""
NOT_OF_APPLICATIONS = ("/", "piece:", *DATA, *RECORDS)
"""The prefixes whose requests are not application traffic, so bulk work does not yield to them."""

_OF_FILES = ("/", "file:{", "file-meta:")
_OF_PIECES = ("piece:{", "piece:cache:", "piece:deleting:", "piece:dropping:")
NOT_INPUT = (*_OF_FILES, "job:", *_OF_PIECES)
"""The prefixes that a job's `keys:PREFIX` input skips."""
NOT_OUTPUT = (*NOT_INPUT, "piece:", *OF_ADMINS)
"""The prefixes that a job's `keys:PREFIX` output refuses.

A master is permitted to write these keys, but must not do so on a user's behalf.
"""

NOT_BROWSED = ("/", "access:", "file-meta:", "file:", "job:", "piece:")
"""The prefixes that the dashboard's overview of plain keys skips."""

# Exact forms -------------------------------------------------------------------------------------

_JOB = r"[A-Za-z0-9][A-Za-z0-9._-]*"
_RUN = rf"{_JOB}-[0-9a-f]{{8}}"
_SUBJOB = rf"{_RUN}\.(\d+(\.sample)?|whole|errand-\d+-\d+)"
_JOB_FIELD = rf"(status|replaced|(spec|code)(:[0-9a-f]{{8}})?|history:{_RUN}:.*)"
_UPLOAD = r"([^{}]+/)?[0-9a-f]{32}"
_CHUNK = rf"file:\{{{_UPLOAD}:[0-9]{{5,}}\}}:[0-9]{{5,}}"

_TRANSIENT_FORMS = (
    r"file-meta:(lease|beat):[0-9a-f]{24}",
    rf"file-meta:shared:{_UPLOAD}",
    r"file-meta:deleted:/.*:[0-9a-f]{16}",
    r"job:\.workers",
    rf"job:{_RUN}\.backup:(?!{_JOB_FIELD}\Z).*",  # a job may be named db-20240101.backup
    r"piece:\{[^:]+:\d{5,}\}:\d{5,}\.\d+\.\d+:\d{5,}",
    r"piece:deleting:[0-9a-f]{16}",
    r"piece:dropping:piece:\{.*",
    rf"piece:cache:(entry:.*:[0-9a-f]{{64}}|use:{_RUN}:[0-9a-f]{{16}}|run:{_RUN})",
    PEOPLE,
    FOLDER_SIZES,
)
_OTHER_FORMS = (
    r"/.*",
    _CHUNK,
    rf"job:{_JOB}:{_JOB_FIELD}",
    rf"job:{_RUN}(:borders:\d+|\.(output|keys(:progress)?|(digests|listing|servers):.*))",
    rf"job:{_SUBJOB}:(result|unsupplied|(begun|plan|journal|log):.*)",
    FOLDER_RULES,
)
# These patterns are not compiled at import, because most programs never use them.
_TRANSIENT = "|".join(_TRANSIENT_FORMS)
_OWN = "|".join((*_TRANSIENT_FORMS, *_OTHER_FORMS))


def is_own(key: str) -> bool:
    """Return whether `key` has the exact form of one of the cluster's internal keys.

    >>> [is_own(key) for key in ("job:report:status", "job:report:owner", "piece:rook", "/a")]
    [True, False, False, True]
    """
    return _matches(_OWN, key)


def is_transient(key: str) -> bool:
    """Return whether `key` matters only to the running cluster, so that backups skip it."""
    return _matches(_TRANSIENT, key)


def is_chunk(key: str) -> bool:
    """Return whether `key` has the exact form of a file's chunk."""
    return _matches(_CHUNK, key)


def is_own_prefix(prefix: str) -> bool:
    """Return whether `prefix` selects only internal keys, and doesn't just begin like them.

    >>> [is_own_prefix(p) for p in ("/logs", "piece:{", "access:people", "piece:", "job:", "")]
    [True, True, True, False, False, False]
    """
    return prefix.startswith((*_OF_FILES, *_OF_PIECES)) or is_own(prefix)


def _matches(forms: str, key: str) -> bool:
    return key.startswith(NOT_OF_APPLICATIONS) and re.fullmatch(forms, key, re.DOTALL) is not None
