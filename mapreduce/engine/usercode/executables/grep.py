"""Special handling of grep and similar tools, which exit with 1 if no line matches.

That must not fail a task, because most splits of a large input may contain no match.
"""

import itertools
import re
import shlex
from collections.abc import Sequence
from pathlib import PurePosixPath

_GREP = re.compile(r"(g|z|bz|xz|lz|zstd)?[ef]?grep|pcre2?grep|ugrep|ug|rg|ag|ack")
_SHELLS = ("sh", "bash", "dash", "ksh", "zsh")
_ASSIGNMENT = re.compile(r"\w+=")
_OPERATORS = "|&;()\n"


def found_nothing(words: Sequence[str], status: int, stderr: str) -> bool:
    """Return whether the exit status of the command `words` only means that no line matched.

    >>> found_nothing(["grep", "whale"], 1, ""), found_nothing(["./map.py"], 1, "")
    (True, False)
    """
    has_errors = any(": warning: " not in line for line in stderr.splitlines())
    return status == 1 and not has_errors and _has_status_of_grep(words)


def dropped_matches(stderr: str) -> bool:
    """Return whether GNU grep treated its input as binary.

    It then stops printing matches, but still exits with 0.

    >>> dropped_matches("grep: (standard input): binary file matches")
    True
    """
    return "grep: (standard input): binary file matches" in stderr


def _has_status_of_grep(words: Sequence[str]) -> bool:
    program, *arguments = list(itertools.dropwhile(_ASSIGNMENT.match, words)) or [""]
    name = PurePosixPath(program).name
    if name in ("env", "exec"):
        return _has_status_of_grep(arguments)
    if name in _SHELLS and len(arguments) > 1 and arguments[0] == "-c":
        return _has_status_of_grep(_end_of_pipeline(arguments[1]))
    return _GREP.fullmatch(name) is not None


def _end_of_pipeline(script: str) -> list[str]:
    """Return the last command of a single-pipeline script, which sets its exit status.

    Return [] for any other script, because the status could come from any of its commands.

    >>> _end_of_pipeline("cut -f 2 | grep 'a|b'"), _end_of_pipeline("test -f x && grep a")
    (['grep', "'a|b'"], [])
    """
    tokens = shlex.shlex(script.strip(), posix=False, punctuation_chars=_OPERATORS)  # keeps quotes
    tokens.whitespace = " \t"
    tokens.whitespace_split = True
    tokens.commenters = ""
    command: list[str] = []
    try:
        for token in tokens:
            if token.strip() == "|":
                command = []
            elif token.strip(_OPERATORS):
                command.append(token)
            else:
                return []
    except ValueError:  # quotes that only the shell understands
        return []
    return command
