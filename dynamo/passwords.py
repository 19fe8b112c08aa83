"""Finds the passwords in URLs such as `ftp://ann:PASSWORD@host/path`, and hides them."""

import re

_WITH_PASSWORD = re.compile(
    r"""
    (?<![\w+.-])
    (?!(?:file|local|memory|zip|tar|github)://)  # these have no login, but may have : and @
    ([A-Za-z][\w+.-]*://[^\s/:\[]*:)  # the user name may be an email address
    (?!\d+[\s?\#'",;:)])  # a port, which is followed by a query or by the rest of a message
    [^/\n]+@
    """,
    re.VERBOSE,
)


def is_in(text: str) -> bool:
    """Return whether a string contains a URL with a password.

    >>> is_in("zip://a.csv::ftp://ann:x@host/all.zip"), is_in("http://host:8080?from=ann@host")
    (True, False)
    """
    return "@" in text and _WITH_PASSWORD.search(text) is not None


def hidden(text: str) -> str:
    """Replace the password of each URL in a string by asterisks.

    >>> hidden("no input 'sftp://ann:p@ss@host/a'")
    "no input 'sftp://ann:***@host/a'"
    """
    return _WITH_PASSWORD.sub(r"\1***@", text) if "@" in text else text
