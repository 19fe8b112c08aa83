"""The form in which the pickle of a program is stored.

Everyone can read a job's code, so the values of `env` are cut out of it. Tasks have the same
values, and put them back. A large pickle is a side file, which has no limit of size.

    stored = pickle | holes | ""        "": one of the others is in the side file `CODE_FILE`
    holes  = HOLES, then a list in msgpack of: bytes of the pickle | [variable, size of its value]
"""

import re
from collections.abc import Callable, Mapping
from pathlib import Path

import msgspec

from mapreduce.engine.plan.specs import CODE_FILE, JobSpec, SideFile
from mapreduce.errors import JobError

HOLES = b"holes"
LARGE_BYTES = 1 << 20
SECRET_CHARACTERS = 4
"""Shorter values are in every pickle by chance. Who submits a job is warned of them."""


def secrets_in(env: Mapping[str, str]) -> dict[str, str]:
    """Value -> the name of its variable, the longest first: one may contain another."""
    names = {value: name for name, value in env.items() if len(value) >= SECRET_CHARACTERS}
    return {value: names[value] for value in sorted(names, key=len, reverse=True)}


def stored(spec: JobSpec, pickled: bytes) -> tuple[JobSpec, bytes]:
    """The job and its code as runners get them."""
    code = _with_holes(pickled, spec.env)
    if len(code) <= LARGE_BYTES:
        return spec, code
    side = SideFile(name=CODE_FILE, path="", content=code)
    return msgspec.structs.replace(spec, files=(*spec.files, side)), b""


def fetched(spec: JobSpec, code: bytes, find_file: Callable[[str], Path]) -> bytes:
    """The code of any job, also if it is in a side file. `find_file` gives the path of one."""
    side = next((one for one in spec.files if one.name == CODE_FILE), None)
    return code if side is None else side.content or find_file(CODE_FILE).read_bytes()


def pickle_of(spec: JobSpec, code: bytes) -> bytes:
    """The pickle that `stored` was given, from the code that `fetched` returns."""
    return filled(code, spec.env)


def _with_holes(pickled: bytes, env: Mapping[str, str]) -> bytes:
    names = {value.encode(): name for value, name in secrets_in(env).items()}
    if not (found := [value for value in names if value in pickled]):
        return pickled
    parts = re.split(b"(%s)" % b"|".join(map(re.escape, found)), pickled)
    holes = [(names[part], len(part)) if at % 2 else part for at, part in enumerate(parts)]
    return HOLES + msgspec.msgpack.encode(holes)


def filled(code: bytes, env: Mapping[str, str]) -> bytes:
    """The pickle with the values of `env`. Raises `JobError` if one does not fit.

    >>> code = _with_holes(b"key=sesame", {"WORD": "sesame"})
    >>> b"sesame" in code, filled(code, {"WORD": "sesame"})
    (False, b'key=sesame')
    """
    if not code.startswith(HOLES):
        return code
    parts = msgspec.msgpack.decode(code[len(HOLES) :])
    return b"".join(part if isinstance(part, bytes) else _value(env, *part) for part in parts)


def _value(env: Mapping[str, str], name: str, size_bytes: int) -> bytes:
    if len(value := env.get(name, "").encode()) != size_bytes:
        raise JobError(
            f"the job's code contains the value of the environment variable {name}, which is not "
            "stored with it: give the variable the value that the job was created with"
        )
    return value
