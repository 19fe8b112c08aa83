"""Escaping that makes untrusted strings safe to print.

Control characters can rewrite a terminal's screen, set its title or fill the clipboard. Names,
counters, errors and logs may contain such characters, so they are printed as escape sequences.
The passwords of URLs are hidden too.
"""

import re

from dynamo import passwords

# C0 without tab and newline, DEL, C1, overrides of the writing direction, and surrogates, which
# stand for any undecodable byte.
_CONTROLS = r"\x00-\x08\x0b-\x1f\x7f-\x9f\u202a-\u202e\u2066-\u2069\ud800-\udfff"
_IN_TEXT = re.compile(f"[{_CONTROLS}]")
_IN_NAME = re.compile(rf"[{_CONTROLS}\t\n]")


def safe_text(text: str) -> str:
    r"""Escape control characters, except tabs and ends of lines.

    >>> print(safe_text("one\x1b[2J\r\ntwo"))
    one\x1b[2J
    two
    """
    return _IN_TEXT.sub(_escape, passwords.hidden(text).replace("\r\n", "\n"))


def safe_name(name: str) -> str:
    r"""Escape all control characters, so that one name can't look like several lines.

    >>> print(safe_name("née\nx"))
    née\nx
    """
    return _IN_NAME.sub(_escape, passwords.hidden(name))


def _escape(match: re.Match[str]) -> str:
    return match[0].encode("unicode_escape").decode()
