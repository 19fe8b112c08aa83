"""Lists folders on an FTP server, with MLSD and MLST (RFC 3659), or else with LIST.

fsspec's `ls` is not used, because it returns an empty list after an error. The entries have the
form of fsspec's, and the functions raise the errors of ftplib.
"""

import ftplib
import posixpath
import re
from collections.abc import Iterator
from typing import Any

Entry = dict[str, Any]

_UNIX_LINE = re.compile(r"[-bcdlps][-rwxsStT]{9}")
_DOS_LINE = re.compile(r"\d\d-\d\d-\d+ +\d\d:\d\d")


def entries_in(client: ftplib.FTP, folder: str) -> list[Entry]:
    """Return the files, folders and links in a folder."""
    try:
        facts = [(name, _with_lowercase_type(fact)) for name, fact in client.mlsd(folder)]
    except ftplib.error_perm:  # if the reason is not an unknown command, LIST fails too
        facts = list(_listed(client, folder))
        if not facts:
            client.cwd(folder)  # some servers list a missing folder as an empty one
    return [
        _entry(posixpath.join(folder, name.lstrip("/")), fact)
        for name, fact in facts
        if name not in (".", "..") and fact["type"] not in ("cdir", "pdir")
    ]


def file_entry(client: ftplib.FTP, path: str) -> Entry | None:
    """Look up a regular file without listing its folder; return None if that is inconclusive."""
    try:
        facts = _facts_by_mlst(client, path)
    except ftplib.error_perm as error:
        is_unknown_command = str(error).startswith(("500", "502"))
        facts = _facts_by_list(client, path) if is_unknown_command else []
    if len(facts) != 1 or facts[0].get("type") != "file" or _is_link(facts[0]):
        return None
    return _entry(path, facts[0]) if facts[0].get("size", "").isdecimal() else None


def _facts_by_mlst(client: ftplib.FTP, path: str) -> list[dict[str, str]]:
    """Look up a path with MLST, which replies " NAME=VALUE;NAME=VALUE; PATH" (RFC 3659, 7.2)."""
    lines = client.sendcmd(f"MLST {path}").splitlines()[1:-1]
    facts = ([e.partition("=") for e in line.split()[0].split(";")] for line in lines if line)
    return [
        _with_lowercase_type({name.lower(): value for name, _, value in entry if name})
        for entry in facts
    ]


def _with_lowercase_type(facts: dict[str, str]) -> dict[str, str]:
    """Normalize the fact `type`, whose value a server may send in any case (RFC 3659, 7.5.1)."""
    return {name: value.lower() if name == "type" else value for name, value in facts.items()}


def _facts_by_list(client: ftplib.FTP, path: str) -> list[dict[str, str]]:
    try:
        client.voidcmd("TYPE I")
        client.size(path)  # rules out a folder, whose contents LIST would return
        listed = list(_listed(client, path))
    except ftplib.error_perm:
        return []
    # Some servers treat the name as a glob, so keep only exact matches.
    return [facts for name, facts in listed if posixpath.basename(name) == posixpath.basename(path)]


def _listed(client: ftplib.FTP, path: str) -> Iterator[tuple[str, dict[str, str]]]:
    """Yield the name and the facts of each line that LIST sends in the style of `ls -l`."""
    lines: list[str] = []
    reply = client.retrlines(f"LIST {path}", lines.append)
    if "failed to open" in reply:  # vsftpd reports an unreadable folder with the code of a success
        raise ftplib.error_perm(f"550 {reply[4:]}")
    for line in lines:
        fields = line.split(maxsplit=8)
        if len(fields) == 9 and not _DOS_LINE.match(line):
            mode, _, _, _, size, *modified, name = fields
            kind = {"d": "dir", "l": "link"}.get(mode[0], "file")
            name = name.partition(" -> ")[0] if kind == "link" else name
            yield name, {"type": kind, "size": size, "modify": " ".join(modified)}
        elif _DOS_LINE.match(line) or _UNIX_LINE.match(line):
            style = "the style of MS-DOS" if _DOS_LINE.match(line) else f"lines such as {line!r}"
            raise OSError(
                f"it lists folders in {style}, which can't be read: set the server to the style of "
                "UNIX, or download the files first"
            )


def _entry(path: str, facts: dict[str, str]) -> Entry:
    kind = "link" if _is_link(facts) else {"dir": "directory"}.get(facts["type"], facts["type"])
    size_bytes = int(facts["size"]) if kind == "file" else 0
    return {**facts, "name": path, "type": kind, "size": size_bytes}


def _is_link(facts: dict[str, str]) -> bool:
    """Return whether an entry is a symbolic link, whose size is not its target's."""
    return "link" in facts["type"] or facts.get("unix.mode", "").startswith("l")
