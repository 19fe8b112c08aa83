"""Finds the secrets of a program's environment in its pickled code, so that none is stored."""

import os
import re
from collections.abc import Iterator
from urllib.parse import unquote

from msgspec.structs import replace

from dynamo import passwords
from mapreduce.engine.plan.specs import JobSpec
from mapreduce.features.environments.masking import masked_step

MIN_LENGTH = 12
"""The minimum length of a value that is taken for a secret because of its variable's name."""
_SECRET_NAME = re.compile(
    "(KEY|TOKEN|SECRET|PASS(WORD|WD|PHRASE)?|_PWD|CREDENTIAL)S?(?![A-Z])", re.IGNORECASE
)
_PASSWORD = re.compile(r"://[^/:]*:([^/\n]+)@")


def with_secrets(spec: JobSpec, pickled: bytes) -> JobSpec:
    """Add the `secrets` that a job's pickle contains, and mask them in the names of its code."""
    secrets = {
        name: value
        for name, value in of_environment()
        if value not in spec.env.values() and value.encode() in pickled
    }
    if not secrets:
        return spec
    steps = tuple(masked_step(step, secrets) for step in spec.steps)
    return replace(spec, secrets=secrets, steps=steps)


def of_environment() -> Iterator[tuple[str, str]]:
    """Yield this process's secrets, each named after its variable, as in "DATABASE_URL:value".

    A URL's password is also a secret of its own, because programs parse or edit such URLs.
    """
    for name, text in os.environ.copy().items():
        value = text.strip()
        is_secret_url = passwords.is_in(value)
        in_url = _PASSWORD.search(value) if is_secret_url else None
        is_secret = is_secret_url or (len(value) >= MIN_LENGTH and _SECRET_NAME.search(name))
        if is_secret and not re.search("[\ud800-\udfff]", name + value):  # A spec must be UTF-8.
            yield f"{name}:value", value
            for number, form in enumerate(_forms_of(in_url[1]) if in_url else ()):
                yield f"{name}:password {number}", form


def _forms_of(password: str) -> list[str]:
    """Return the strings by which a URL's password is recognized in a pickle.

    A short password such as "postgres" also occurs in other text, where a hole would betray it. So
    it counts only between the URL's delimiters, and after the byte that gives a string's length.
    """
    plain = unquote(password)
    if len(plain) >= MIN_LENGTH:
        return [password, plain]
    return [f":{password}@", chr(len(plain.encode())) + plain]
