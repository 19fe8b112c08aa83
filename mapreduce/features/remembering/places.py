"""Decides which folder the place of a remembered function means, and refuses unsafe places.

The program can't know which of its remembered functions a job will call. So it describes the
places of all of them in the job's `Code`, and a task checks a place before its first call.

Tasks on other machines never create a function's local folder, because each machine would then
collect its own answers. The program creates it, and a task that can't see it refuses to go on.
"""

import contextlib
import inspect
import os
import posixpath
import re
import sys
import weakref
from collections.abc import Callable, Iterator
from pathlib import Path
from types import FunctionType
from typing import TYPE_CHECKING, Any, NamedTuple

from msgspec.structs import replace

from dynamo import passwords
from dynamo.store import Store
from dynamo.system import lookup
from mapreduce.data.locations import KEYS, check_not_collapsed, is_url, links, with_home
from mapreduce.engine.plan.specs import Code, JobSpec
from mapreduce.engine.plan.task_errors import FinalError
from mapreduce.engine.usercode.fingerprints.prints import ANSWERS_SUFFIX
from mapreduce.errors import JobError

if TYPE_CHECKING:
    from mapreduce.features.remembering.folders import Folder

_LOCAL_URL = re.compile(r"^(file|local)://")
_OWN_STORE = "dynamo:///"
_UNFIT = (KEYS, "memory://", "http://", "https://")
_IN_CLUSTER_TASK = "MAPREDUCE_CLUSTER_TASK"
"""The environment variable that tells the child processes of a cluster's task where they are."""


class Place(NamedTuple):
    """Where one function's answers are. Stored jobs contain it."""

    module: str
    function: str
    given: str
    """The place as the user wrote it."""
    folder: str
    """The function's own folder in that place: an absolute path, or a URL of a remote storage."""

    @property
    def key(self) -> str:
        """A name that is the same wherever the function's module is imported."""
        return f"{self.module}:{self.function}:{self.given}"


def resolve(given: str, function: FunctionType) -> Place:
    """Return the place of a function that is being decorated."""
    check_not_collapsed(given)
    if not given or given.startswith(_UNFIT) or (is_url(given) and len(links(given)) > 1):
        raise JobError(
            f"{given!r} can't keep answers: name a folder, or a URL such as dynamo:///answers"
        )
    parent = _LOCAL_URL.sub("", given)
    if not is_url(parent):
        parent = os.path.abspath(with_home(parent))  # noqa: PTH100 - the store allows no ".."
    name = function.__qualname__
    folder = posixpath.join(parent, re.sub("[<>]", "", name) + ANSWERS_SUFFIX)
    place = Place(function.__module__, name, given, folder)
    # A task may import the function's module in another current folder than the program did.
    return place._replace(folder=current_site().code.answer_folders.get(place.key, folder))


# In the program ----------------------------------------------------------------------------------

_places: "weakref.WeakKeyDictionary[Callable[..., Any], Place]" = weakref.WeakKeyDictionary()


def register(wrapper: Callable[..., Any], place: Place) -> None:
    """Record a function's place, unless another module's function would share its answers."""
    for other_wrapper, other in list(_places.items()):
        is_rival = other.folder == place.folder and other.module != place.module
        if is_rival and other.module in sys.modules and _source(other_wrapper) != _source(wrapper):
            raise _refusal(
                place,
                f"the modules {other.module} and {place.module} both have such a function, and "
                "each would return the other's answers: give each its own place",
            )
    _places[wrapper] = place


def _source(wrapper: Callable[..., Any]) -> tuple[str, int]:
    """Identify a definition, also if its file is both run as a script and imported."""
    code = inspect.unwrap(wrapper).__code__
    return Path(code.co_filename).name, code.co_firstlineno


def for_local_paths(spec: JobSpec, *, has_other_machines: bool) -> JobSpec:
    """Describe this program's places to the tasks of a job whose plain paths are local."""
    local = [place for place in list(_places.values()) if not is_url(place.folder)]
    for place in local if has_other_machines else ():
        _make_folder(place)
    folders = {place.key: place.folder for place in local}
    return replace(spec, code=replace(spec.code, answer_folders=folders))


def for_cluster(spec: JobSpec, code: bytes) -> JobSpec:
    """Describe this program's places to the tasks of a job whose plain paths are in the store."""
    folders = {}
    for place in list(_places.values()):
        if passwords.is_in(place.given) and place.given.encode() in code:
            raise JobError(
                f"{place.given!r} has a password, and every user of the cluster can read a stored "
                "job: move the password to fsspec's configuration on the workers"
            )
        if _LOCAL_URL.match(place.given):
            _make_folder(place)
            folders[place.key] = place.folder
    plain = [place.folder for place in list(_places.values()) if place.given.startswith("/")]
    existing = tuple(filter(lookup.is_visible, plain))
    return replace(spec, code=replace(spec.code, answer_folders=folders, local_answers=existing))


def _make_folder(place: Place) -> None:
    from mapreduce.features.remembering.folders import make_durably  # few jobs need it

    with contextlib.suppress(OSError):  # the job may not need it, and otherwise its tasks refuse
        make_durably(Path(place.folder))


# Where the function is called --------------------------------------------------------------------


class Site:
    """The surroundings of a call. The defaults describe a call outside of a task."""

    def __init__(
        self,
        code: Code = Code(),  # noqa: B008 - it is frozen
        scratch: str = "",
        store: Store | None = None,
        *,
        is_remote: bool = False,
    ) -> None:
        """`store` is that of the cluster, if plain paths are in the store.

        `is_remote` means that the task may run on another machine than the program.
        """
        self.code = code
        self.scratch = scratch
        self._store = store
        self._is_remote = is_remote
        self._pid = os.getpid()
        self._folders: dict[Place, Folder] = {}

    def open(self, place: Place) -> "Folder":
        """Return a function's folder. Raise `FinalError` if its answers would be paid twice."""
        if self._pid != os.getpid():  # a forked process can't use its parent's connections
            return Site(self.code, self.scratch, is_remote=self._is_remote)._open(place)
        if not self.scratch:  # outside of a task, a URL may lead to another cluster next time
            return self._open(place)
        if place not in self._folders:
            self._folders[place] = self._open(place)
        return self._folders[place]

    def _open(self, place: Place) -> "Folder":
        from mapreduce.features.remembering import folders  # few tasks need it

        if self._store is not None and place.folder.startswith(_OWN_STORE):
            return folders.StoreFolder(self._store, "/" + place.folder.removeprefix(_OWN_STORE))
        if is_url(place.folder):
            return folders.at_url(place.folder)
        if self.scratch and Path(place.folder).is_relative_to(self.scratch):
            raise _refusal(place, "it is deleted with the task: don't derive it from `__file__`")
        if self._store is not None and not is_url(place.given):
            self._check_in_store(self._store, place)
            return folders.StoreFolder(self._store, place.folder)
        if self._store is None and _IN_CLUSTER_TASK in os.environ and not is_url(place.given):
            raise _refusal(place, "a task's child process needs a URL: write dynamo:///answers")
        if self._is_remote and not lookup.is_dir(place.folder):
            raise _refusal(
                place,
                f"{os.uname().nodename} does not see {place.folder}: create that folder on a disk "
                "that all machines share, or name a URL such as dynamo:///answers",
            )
        return folders.LocalFolder(place.folder)

    def _check_in_store(self, store: Store, place: Place) -> None:
        if not place.given.startswith("/"):
            path = "/" + posixpath.normpath(place.given).lstrip("./~")
            raise _refusal(
                place,
                f'tasks on a cluster need a folder in the store: write remembered("dynamo://{path}"'
                f"), and copy any answers so far with `dynamo put -r {place.given} {path}`",
            )
        is_local = place.folder in self.code.local_answers or lookup.is_visible(place.folder)
        if is_local and not any(store.list(f"{place.folder}/", limit=1)):
            raise _refusal(
                place,
                "on a cluster this path is in the store, but the answers so far are in a local "
                f"folder: copy them with `dynamo put -r {place.folder} {place.folder}`, or delete "
                "that folder",
            )


def _refusal(place: Place, reason: str) -> FinalError:
    return FinalError(f"{place.given!r} can't keep the answers of {place.function}, as {reason}")


_sites = [Site()]
"""The stack of sites, shared by all threads. They nest if a task runs a job inline."""


def current_site() -> Site:
    return _sites[-1]


@contextlib.contextmanager
def in_task(
    spec: JobSpec, scratch: Path, store: Store | None, *, is_remote: bool
) -> Iterator[None]:
    """Make remembered functions follow a job's rules during the block. See `Site`."""
    sets_variable = store is not None and _IN_CLUSTER_TASK not in os.environ
    if sets_variable:
        os.environ[_IN_CLUSTER_TASK] = "1"
    _sites.append(site := Site(spec.code, str(scratch), store, is_remote=is_remote))
    try:
        yield
    finally:
        _sites.remove(site)
        if sets_variable:
            os.environ.pop(_IN_CLUSTER_TASK, None)
