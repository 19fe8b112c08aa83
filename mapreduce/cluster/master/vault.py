"""Hides the values of a job's environment variables, its `env` and `secrets`, from other users.

Everyone can read the store, so the values are only in the masters' replicated state:

    env:JOB:TOKEN   one value
    env-key         a random key, from which tokens are made

In the master and in the store, a job's specification has tokens in place of values. They are
replaced when a task is sent to a worker. A token is an HMAC of owner, name and value: equal values
of one user have equal tokens, and nobody can test a guess at another user's value. The fingerprints
of code are stored as tokens too, because the code may have read a value while it was loaded.
"""

import contextlib
import hmac
import json
import secrets
from collections import Counter
from collections.abc import Callable, Iterator

import msgspec
from gevent.lock import Semaphore

from mapreduce.cluster.master.stored.decisions import Decisions
from mapreduce.data.inputs import url_variables
from mapreduce.engine.plan.specs import JobSpec
from mapreduce.engine.usercode.fingerprints.prints import CodePrint
from mapreduce.errors import JobError
from mapreduce.features.environments import variables

_VALUES = "env:"
_KEY = "env-key"
_TOKEN = "hidden-by-the-master:"


class Vault:
    """Stores and looks up jobs' environment variables in the Raft state. Not thread-safe."""

    def __init__(self, decisions: Decisions) -> None:
        self._decisions = decisions
        self._arriving: Counter[str] = Counter()
        """The names of the jobs being created right now, whose values must not be dropped."""
        self._forgetting = Semaphore()

    @contextlib.contextmanager
    def sealed(self, spec: JobSpec, *, replaces: bool = True) -> Iterator[JobSpec]:
        """Save the job's environment values, and yield its spec with tokens in their place.

        The block is expected to store the job. If it succeeds, the values of a replaced job of
        the same name are dropped, except those whose tokens the new job still uses. Pass
        `replaces=False` if the block stores no job, so that nothing is dropped.
        """
        variables.check(spec.env)
        self._arriving[spec.name] += 1
        try:
            with self._forgetting:  # a drop in progress could delete a value that is saved here
                sealed = _converted(spec, self._stored)
            yield sealed
        finally:
            self._arriving -= Counter([spec.name])
        if replaces:
            tokens = {*sealed.env.values(), *sealed.secrets.values()}
            self._forget(lambda job, token: job == spec.name and token not in tokens)

    def opened(self, spec: JobSpec) -> JobSpec:
        """Return the spec with real environment values, or raise `JobError` if any is lost."""
        return _converted(spec, self._value)

    def url_variables_of(self, spec: JobSpec) -> contextlib.AbstractContextManager[None]:
        """Return a context in which the URLs of a sealed job's inputs may use its variables."""
        is_needed = any("${" in source.path for source in spec.inputs)
        return url_variables.using_env(self.opened(spec).env if is_needed else {})

    def hidden(self, code: CodePrint, owner: str) -> CodePrint:
        """Return a code fingerprint with each component replaced by an irreversible token."""
        key = self._key()
        tokens = {name: _token(key, owner, name, value) for name, value in code.ingredients.items()}
        named = {path: _token(key, owner, path, value) for path, value in code.named.items()}
        return msgspec.structs.replace(code, ingredients=tokens, named=named)

    def forget(self, exists: Callable[[str], bool]) -> None:
        """Drop the values of all jobs that don't exist."""
        self._forget(lambda job, token: not exists(job))

    def _stored(self, spec: JobSpec, name: str, value: str) -> str:
        value = self._value(spec, name, value) if value.startswith(_TOKEN) else value
        token = _token(self._key(), spec.owner, name, value)
        self._decisions.set_once(f"{_VALUES}{spec.name}:{token}", json.dumps(value))
        return token

    def _key(self) -> str:
        return self._decisions.get(_KEY) or self._decisions.set_once(_KEY, secrets.token_hex(32))

    def _value(self, spec: JobSpec, name: str, token: str) -> str:
        if stored := self._decisions.get(f"{_VALUES}{spec.name}:{token}"):
            value: str = json.loads(stored)
            # Verify the owner, because anyone can read a token and later create a job of this name.
            if token == _token(self._decisions.get(_KEY), spec.owner, name, value):
                return value
        variable = name.partition(":")[0]
        how = "from its program" if name in spec.secrets else f"with --replace and --env {name}"
        raise JobError(
            f"the masters have no value of the environment variable {variable} for job "
            f"{spec.name!r} of this owner; values are not in backups, and are lost with the "
            f"masters' folders: create the job again {how}"
        )

    def _forget(self, is_unused: Callable[[str, str], bool]) -> None:
        with self._forgetting:
            entries = {key: key.split(":", 2)[1:] for key in self._decisions.keys(_VALUES)}
            self._decisions.drop(
                key
                for key, (job, token) in entries.items()
                if job not in self._arriving and is_unused(job, token)
            )


def _converted(spec: JobSpec, convert: Callable[[JobSpec, str, str], str]) -> JobSpec:
    env = {name: convert(spec, name, text) for name, text in spec.env.items()}
    secrets = {name: convert(spec, name, text) for name, text in spec.secrets.items()}
    return msgspec.structs.replace(spec, env=env, secrets=secrets)


def _token(key: str, owner: str, name: str, value: str) -> str:
    digest = hmac.new(key.encode(), json.dumps([owner, name, value]).encode(), "sha256")
    return _TOKEN + digest.hexdigest()[:32]
