"""Keeps URLs with secrets out of a cluster's jobs, which every user of the cluster can read."""

import re

from dynamo import passwords
from mapreduce.engine.plan.specs import JobSpec
from mapreduce.errors import JobError

_EXPOSED = "has a password, token or signature, and every user of the cluster can read a stored job"
_USE_VARIABLE = (
    "Write ${TOKEN} in its place, and pass that variable with `--env TOKEN` or Job(env=...)"
)
_PLACEHOLDER = re.compile(r"(?<=[:=])(\{[^{}]*\}|\$\w+|%s)(?=[@&\s]|$)")
"""A name that the job's code replaces, as in ann:{password}@host or ?token=$TOKEN."""


def check(spec: JobSpec) -> None:
    """Raise `JobError` if a path, parameter or requirement of the job has a URL with a secret."""
    for path in filter(passwords.is_in, (source.path for source in spec.inputs)):
        raise JobError(f"{path!r} {_EXPOSED}. {_USE_VARIABLE}")
    for path in spec.output, *(dependency.name for dependency in spec.depends_on):
        if passwords.is_in(path.replace("${", "")):  # only inputs may contain variables
            raise JobError(
                f"{path!r} {_EXPOSED}. Remove it from the URL. On this machine and those of the "
                f"masters and workers, {_remedy(path)}"
            )
    for name, value in spec.params.items():
        if passwords.is_in(_PLACEHOLDER.sub("${NAME}", value)):
            raise JobError(
                f"the URL in the parameter {name!r} {_EXPOSED}. Pass it in an environment "
                "variable, with `--env NAME` or Job(env={NAME: ...}), and read it from os.environ"
            )
    for line in spec.requirements.splitlines():
        if passwords.is_in(_PLACEHOLDER.sub("${NAME}", line)):
            raise JobError(f"the requirement {line!r} {_EXPOSED}. {_USE_VARIABLE}")


def _remedy(url: str) -> str:
    link = next((link for link in url.split("::") if passwords.is_in(link)), url)
    scheme = link.partition("://")[0]
    if scheme in ("http", "https"):
        return "add `machine HOST login USER password PASSWORD` to ~/.netrc, and remove USER@ too"
    return (
        f'write {{"{scheme}": {{"password": "PASSWORD"}}}} into ~/.config/fsspec/{scheme}.json, '
        "and restart those servers"
    )
