"""Finds the secrets in URLs, and hides them: passwords, access tokens and signatures.

A variable in their place, as in `ftp://ann:${PASSWORD}@host/path`, is not a secret.
"""

import re

_SECRET = re.compile(
    r"""
    (?<![\w+.-])(?:git\+)?https?://
    ([\w.=+~-]{20,})(?=(?::|:x-oauth-basic)?@)  # a user name that is an access token
    |
    (?<![\w+.-])
    (?!(?:file|local|memory|zip|tar|github)://)  # these have no login, but may have : and @
    [A-Za-z][\w+.-]*://
    (?:
        [^\s/:\[]*:  # the user name may be an email address
        (?!\d+[\s?\#'",;:)])  # a port, which is followed by a query or by the rest of a message
        (?!(?:\$\{\w+\}|x-oauth-basic)@)  # GitHub documents this constant
        ([^/\n]+)
        | \w+:(?!\d*/)([\w+=/]+)  # Base64, which may contain slashes
    )(?=@)
    |
    [?&;](?i:password|pwd)=(?!\$\{)([^\s&;\#'"]+)  # a password in the query
    |
    [?&;](?i:sig|(?:x-amz-|x-goog-)?signature|(?:access_|private_|x-amz-security-)?token|api_?key)=
    (?!\$\{)([^\s&;\#'"]{8,})  # a signature or token; a shorter value is an ordinary parameter
    """,
    re.VERBOSE,
)
"""Matches the part of a URL that ends with a secret. The last matched group is the secret."""


def is_in(text: str) -> bool:
    """Return whether a string contains a URL with a secret.

    >>> is_in("zip://a.csv::ftp://ann:x@host/all.zip"), is_in("http://host:8080?from=ann@host")
    (True, False)
    """
    return "://" in text and _SECRET.search(text) is not None


def hidden(text: str) -> str:
    """Replace the secrets of each URL in a string by asterisks.

    >>> hidden("no input 'sftp://ann:p@ss@host/a'")
    "no input 'sftp://ann:***@host/a'"
    """
    return _SECRET.sub(_without_secret, text) if "://" in text else text


def _without_secret(match: re.Match[str]) -> str:
    return match[0].removesuffix(match[match.lastindex or 0]) + "***"
