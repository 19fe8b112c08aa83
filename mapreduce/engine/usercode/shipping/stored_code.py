"""The form in which the pickle of a program is stored.

Any user can read a job's code, so the values of `env` and `secrets` are cut out of it, leaving
*holes*. Tasks fill the holes from their own spec. A large pickle is stored as a side file, which
has no size limit.

    stored = pickle | holes | ""        "" means that the code is in the side file `CODE_FILE`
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
"""The minimum length of an `env` value that is treated as a secret.

Shorter values occur in every pickle by chance. The user is warned about them on submission.
"""


def secrets_in(env: Mapping[str, str]) -> dict[str, str]:
    """Map each secret value to its variable's name, longest first as one may contain another."""
    names = {value: name for name, value in env.items() if len(value) >= SECRET_CHARACTERS}
    return {value: names[value] for value in sorted(names, key=len, reverse=True)}


def stored(spec: JobSpec, pickled: bytes) -> tuple[JobSpec, bytes]:
    """Return the spec and code to store, without secrets, and with large code as a side file."""
    code = _with_holes(pickled, spec.env | spec.secrets)
    if len(code) <= LARGE_BYTES:
        return spec, code
    side = SideFile(name=CODE_FILE, path="", content=code)
    return msgspec.structs.replace(spec, files=(*spec.files, side)), b""


def fetched(spec: JobSpec, code: bytes, find_file: Callable[[str], Path]) -> bytes:
    """Return a job's stored code, reading it through `find_file` if it is in a side file."""
    side = next((file for file in spec.files if file.name == CODE_FILE), None)
    return code if side is None else side.content or find_file(CODE_FILE).read_bytes()


def pickle_of(spec: JobSpec, code: bytes) -> bytes:
    """Recover the original pickle from the code that `fetched` returns."""
    return filled(code, spec.env | spec.secrets)


def _with_holes(pickled: bytes, env: Mapping[str, str]) -> bytes:
    names = {value.encode(): name for value, name in secrets_in(env).items()}
    if not (present := [value for value in names if value in pickled]):
        return pickled
    parts = re.split(b"(%s)" % b"|".join(map(re.escape, present)), pickled)
    holes = [(names[part], len(part)) if at % 2 else part for at, part in enumerate(parts)]
    return HOLES + msgspec.msgpack.encode(holes)


def filled(code: bytes, env: Mapping[str, str]) -> bytes:
    """Put the values of `env` back into the pickle. Raise `JobError` if a length differs.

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
        variable = name.partition(":")[0]
        raise JobError(
            f"the job's code contains the value of the environment variable {variable}, which is "
            "not stored with it: give the variable the value that the job was created with"
        )
    return value
