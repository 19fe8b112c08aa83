"""The keys that the cluster keeps for itself, beside those of applications.

    /PATH                     the manifest of a file
    file:{...}, file-meta:    chunks, and records about them: see `dynamo.files.catalog.keys`
    job:, piece:              jobs and their data: see `mapreduce.engine.plan.store_keys`
    access:                   people, and the rules and sizes of folders

An application's key may begin alike, as piece:rook and job:42:owner do. Where a mistake would lose
such a key, `is_own` and `is_transient` match the exact forms. Elsewhere a prefix decides. The lists
of prefixes differ, and programs rely on each: a longer list would refuse what has worked.
"""

import re

PEOPLE = "access:people"
FOLDER_RULES = "access:folders"
FOLDER_SIZES = "access:sizes"

# Prefixes, by purpose ----------------------------------------------------------------------------

OF_ADMINS = (PEOPLE, FOLDER_RULES, FOLDER_SIZES)
OF_SERVERS = ("job:", "piece:")
"""In a cluster with access keys, writing needs the role that these two name."""

DATA = ("file:{", "piece:{")
"""Chunks and pieces, which are bulk work."""
RECORDS = ("job:", "file-meta:", "access:")
"""Journals, leases and the like, which must never wait."""
NOT_OF_APPLICATIONS = ("/", "piece:", *DATA, *RECORDS)
"""Bulk work does not yield to requests for these."""

_OF_FILES = ("/", "file:{", "file-meta:")
_OF_PIECES = ("piece:{", "piece:cache:", "piece:deleting:", "piece:dropping:")
NOT_INPUT = (*_OF_FILES, "job:", *_OF_PIECES)
"""The input keys:PREFIX leaves these out."""
NOT_OUTPUT = (*NOT_INPUT, "piece:", *OF_ADMINS)
"""The output keys:PREFIX refuses these. A master may write them, but not on a user's behalf."""

NOT_BROWSED = ("/", "access:", "file-meta:", "file:", "job:", "piece:")
"""The dashboard's overview of plain keys skips these."""

# Exact forms -------------------------------------------------------------------------------------

_JOB = r"[A-Za-z0-9][A-Za-z0-9._-]*"
_RUN = rf"{_JOB}-[0-9a-f]{{8}}"
_SUBJOB = rf"{_RUN}\.(\d+(\.sample)?|whole|errand-\d+-\d+)"

_TRANSIENT_FORMS = (
    r"file-meta:(lease|beat|shared|deleted):.*",
    r"job:\.workers",
    r"job:[^:]+\.backup:.*",
    r"piece:\{[^:]+:\d{5,}\}:\d{5,}\.\d+\.\d+:\d{5,}",
    r"piece:(deleting|dropping|cache:(entry|use|run)):.*",
    PEOPLE,
    FOLDER_SIZES,
)
_OTHER_FORMS = (
    r"/.*",
    r"file:\{[^{}]+:[0-9]{5,}\}:[0-9]{5,}",
    rf"job:{_JOB}:(status|replaced|(spec|code)(:[0-9a-f]{{8}})?|history:{_RUN}:.*)",
    rf"job:{_RUN}(:borders:\d+|\.(output|keys(:progress)?|(digests|listing|servers):.*))",
    rf"job:{_SUBJOB}:(result|(begun|plan|journal|log):.*)",
    FOLDER_RULES,
)
# `re` compiles these at their first use, which most programs never reach.
_TRANSIENT = "|".join(_TRANSIENT_FORMS)
_OWN = "|".join((*_TRANSIENT_FORMS, *_OTHER_FORMS))


def is_own(key: str) -> bool:
    """True if `key` has the exact form of one of the cluster's keys.

    >>> [is_own(key) for key in ("job:report:status", "job:report:owner", "piece:rook", "/a")]
    [True, False, False, True]
    """
    return _matches(_OWN, key)


def is_transient(key: str) -> bool:
    """True for the own keys that mean something only in the running cluster. Backups lack them."""
    return _matches(_TRANSIENT, key)


def is_own_prefix(prefix: str) -> bool:
    """True if `prefix` lies within the cluster's keys, and does not just begin like them.

    >>> [is_own_prefix(one) for one in ("/logs", "piece:{", "access:people", "piece:", "job:", "")]
    [True, True, True, False, False, False]
    """
    return prefix.startswith((*_OF_FILES, *_OF_PIECES)) or is_own(prefix)


def _matches(forms: str, key: str) -> bool:
    return key.startswith(NOT_OF_APPLICATIONS) and re.fullmatch(forms, key, re.DOTALL) is not None
