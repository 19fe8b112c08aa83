"""Variables in the URLs of inputs, which keep a secret out of a stored job: `a.csv?sig=${SIG}`.

Their values come from the job's `env`, never from the environment of the process, which may be a
master. Only the URL that is opened contains the values. Listings, splits and errors keep `${NAME}`.
"""

import contextlib
import re
from collections.abc import Iterator, Mapping
from contextvars import ContextVar

from mapreduce.data.locations import file_name
from mapreduce.errors import JobError

_VARIABLE = re.compile(r"\$\{(\w+)\}")
_LOGIN = re.compile(r"(?:https?|ftp|ssh)://([^/?#]*)@")
_PARTITIONS_AND_EXTENSION = re.compile(r"(?<=/)\w+=[^/=@]+(?=/)|\.\w{1,8}$")
"""Matches a path's partition folders and its extension, which decide how the file is read."""

_current: ContextVar[Mapping[str, str]] = ContextVar("variables of URLs")


@contextlib.contextmanager
def using_env(env: Mapping[str, str]) -> Iterator[None]:
    """Add a job's variables for the inputs that are listed or sampled during the block."""
    token = _current.set({**_current.get({}), **env})
    try:
        yield
    finally:
        _current.reset(token)


class UrlVariables:
    """The values of a job's variables, by default those of the enclosing `using_env` blocks."""

    def __init__(self, env: Mapping[str, str] | None = None) -> None:
        self._values = _current.get({}) if env is None else env

    def expanded(self, url: str) -> str:
        """Return the URL to open. A name that the job does not declare is left as it is."""
        # Libraries would take the user name for the host, and show half the password as its port.
        if any(re.search("[/?#]", self._with_values(login)) for login in _LOGIN.findall(url)):
            raise JobError(
                f"a variable in the login of {url!r} contains /, ? or #: percent-encode the value "
                "for a web server, or put an FTP or SFTP password into ~/.config/fsspec instead"
            )
        real_url = self._with_values(url)
        find = _PARTITIONS_AND_EXTENSION.findall
        if find(file_name(url)) != find(file_name(real_url)):
            raise JobError(
                f"a variable in {url!r} hides a partition folder or the file's extension: write "
                "that part into the URL itself"
            )
        return real_url

    def unexpanded(self, listed: str, url: str) -> str:
        """Put the variables of the input `url` back into the URL of a file that it names."""
        for variable in reversed(list(_VARIABLE.finditer(url))):
            written = url[: variable.end()]
            if listed.startswith(prefix := self._with_values(written)):
                return written + listed.removeprefix(prefix)
        return listed

    @contextlib.contextmanager
    def hiding_values(self, url: str) -> Iterator[None]:
        """Keep the values of the variables in `url` out of the block's errors."""
        try:
            yield
        except JobError as error:
            for name in dict.fromkeys(_VARIABLE.findall(url)):
                if name not in self._values:
                    error.args = (f"{error.args[0]}; if ${{{name}}} is a variable, add it to env",)
                elif self._values[name]:
                    error.args = (error.args[0].replace(self._values[name], f"${{{name}}}"),)
            raise

    def _with_values(self, url: str) -> str:
        return _VARIABLE.sub(lambda variable: self._values.get(variable[1], variable[0]), url)
