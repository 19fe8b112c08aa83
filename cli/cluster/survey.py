"""What a host reports about itself before `mapreduce up --ssh` changes its files."""

import contextlib

import msgspec

from dynamo.cli.cluster import known_folders
from dynamo.config import ClusterConfig, load
from dynamo.config.sections import read_sections
from dynamo.errors import ConfigError
from dynamo.system import lookup
from mapreduce.cluster.launch.cluster_processes import ClusterProcesses


class Survey(msgspec.Struct, frozen=True):
    """The state of a host, as `mapreduce up --survey` prints it."""

    is_in_use: bool
    """Whether the host's folder has data or running servers."""
    other_folders: dict[str, set[str]]
    """The servers' public keys in each other folder that holds data of the same node addresses.

    This is empty if cluster.ini names the host's folder.
    """


def survey_here(new: ClusterConfig, host: str, file_name: str) -> Survey:
    """Survey this machine, on which `new` is about to replace the file `file_name` beside it."""
    configs = [new]
    with contextlib.suppress(ConfigError):  # no server can start from a missing or invalid file
        configs.append(load(new.path.with_name(file_name)))
    others = [] if names_folder(new, host) else known_folders.elsewhere(new, host)
    return Survey(
        is_in_use=any(_is_in_use(config, host) for config in configs),
        other_folders={known.folder: keys for known in others if (keys := known.live_keys())},
    )


def names_folder(config: ClusterConfig, host: str) -> bool:
    """Return whether cluster.ini sets `folder` for a host."""
    sections = read_sections(config.path)["host"]
    return any(section.name == host and section.has("folder") for section in sections)


def _is_in_use(config: ClusterConfig, host: str) -> bool:
    folders = [node.data for node in config.nodes if node.host == host]
    folders += [master.data for master in config.masters if master.host == host]
    return any(map(lookup.entries, folders)) or bool(ClusterProcesses(config).running())
