"""The number of workers per host that was set with `mapreduce up --workers N`.

It is stored in <data>/run/workers.json, as {HOST: N}, until `mapreduce down`. Until then all
commands use these workers instead of those in cluster.ini.
"""

import contextlib
from collections.abc import Iterator
from pathlib import Path

import msgspec

from dynamo.config import ClusterConfig, load
from dynamo.errors import UNDECODABLE, RequestError


def applied(config: ClusterConfig) -> ClusterConfig:
    """Return `config` with the worker counts that `mapreduce up --workers` has stored, if any."""
    counts = _read(config)
    return load(config.path, counts) if counts else config


@contextlib.contextmanager
def chosen(config: ClusterConfig, host: str, count: int) -> Iterator[ClusterConfig]:
    """Store `count` as the number of workers on `host`, and yield the resulting configuration.

    The previous count is restored if the `with` block raises.
    """
    if not config.masters:
        raise RequestError(f"{config.path}: workers need a master; add a section [master NAME]")
    if not any(node.host == host for node in config.nodes):
        raise RequestError(f"{config.path}: host {host} has no store node, which workers need")
    before = _read(config)
    counts = {**before, host: count}
    _write(config, counts)
    try:
        yield load(config.path, counts)
    except BaseException:
        _write(config, before)
        raise


def forget(config: ClusterConfig, host: str | None) -> None:
    """Delete the stored worker count of `host`, or of all hosts, so that cluster.ini applies."""
    counts = _read(config)
    _write(config, {name: count for name, count in counts.items() if host not in (None, name)})


def _path(config: ClusterConfig) -> Path:
    return config.data / "run" / "workers.json"


def _read(config: ClusterConfig) -> dict[str, int]:
    try:
        return msgspec.json.decode(_path(config).read_bytes(), type=dict[str, int])
    except (OSError, *UNDECODABLE):
        return {}


def _write(config: ClusterConfig, counts: dict[str, int]) -> None:
    path = _path(config)
    if not counts:
        path.unlink(missing_ok=True)
        return
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(msgspec.json.encode(counts))
