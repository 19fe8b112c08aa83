"""The keys of cluster.ini by section, with their parsers, units and defaults.

A parser raises ValueError with what it expected.
"""

import configparser
import contextlib
import math
import re
import shlex
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any
from urllib.parse import urlsplit

from dynamo import addresses, sizes
from dynamo.config.model import CACHE_DAYS, CACHE_MB, DEFAULT_NAME, MIN_SIZE_BYTES


def name_of(text: str) -> str:
    """Validate a name, which must also be usable as the name of a folder and a log file."""
    if not re.fullmatch(r"[A-Za-z0-9][A-Za-z0-9_.-]{0,62}", text):
        raise ValueError(
            "a name is 1 to 63 letters, digits, '-', '_' or '.', the first a letter or digit"
        )
    return text


def count(text: str) -> int:
    if not re.fullmatch(r"[0-9]{1,9}", text) or int(text) == 0:
        raise ValueError("expected a whole number from 1")
    return int(text)


def count_or_none(text: str) -> int:
    if not re.fullmatch(r"[0-9]{1,3}", text):
        raise ValueError("expected a whole number from 0 to 999")
    return int(text)


def power_of_two(text: str) -> int:
    number = count(text)
    if number & (number - 1) or number > 1 << 16:
        raise ValueError("expected a power of two up to 65536, such as 64")
    return number


def seconds(text: str) -> float:
    try:
        number = float(text)
    except ValueError:
        number = 0.0
    if not (number > 0 and math.isfinite(number)):
        raise ValueError("expected a number of seconds above 0")
    return number


def seconds_or_never(text: str) -> float:
    try:
        return 0.0 if float(text) == 0 else seconds(text)
    except ValueError:
        raise ValueError("expected a number of seconds, or 0 for never") from None


def milliseconds_or_off(text: str) -> float:
    try:
        return seconds_or_never(text)
    except ValueError:
        raise ValueError("expected a number of milliseconds, such as 100, or 0 for off") from None


def percent(text: str) -> float:
    """Parse a percentage from 1% to 100%, and return it as a fraction."""
    match = re.fullmatch(r"([0-9]+(?:\.[0-9]+)?) ?%", text)
    if not match or not 1 <= float(match[1]) <= 100:
        raise ValueError("expected a percentage from 1% to 100%, such as 10%")
    return float(match[1]) / 100


def capacity(text: str) -> float:
    """Parse a node's capacity: a size with a unit, in bytes, or a relative weight without one.

    >>> capacity("2"), capacity("1.5 GB"), capacity("1GiB")
    (2.0, 1500000000.0, 1073741824.0)
    """
    is_weight = text[-1:].isdigit()
    with contextlib.suppress(ValueError):
        # A unit such as "G" is a power of 1000 here, as on disk labels. Existing clusters have
        # distributed their data by this interpretation.
        size_bytes = sizes.parse(text, letter_base=1000)
        value = float(text if is_weight else size_bytes)
        if value > 0 and (value < MIN_SIZE_BYTES) == is_weight:
            return value
    raise ValueError("expected a size from 1 MB, such as 500 GB, or a weight above 0, such as 2")


def size(text: str) -> int:
    """Parse a memory size into bytes. Less than 1 MB is rejected, as it suggests a missing unit."""
    with contextlib.suppress(ValueError):
        if (size_bytes := sizes.parse(text)) >= MIN_SIZE_BYTES:
            return size_bytes
    raise ValueError("expected a size from 1 MB, such as 64 GiB")


def files(text: str) -> int:
    """Parse a limit on open files, which must be high enough for Python and this package."""
    if not re.fullmatch(r"[0-9]{2,9}", text) or int(text) < 64:
        raise ValueError("expected a whole number from 64")
    return int(text)


def one_of(*words: str) -> Callable[[str], str]:
    def read(text: str) -> str:
        if text not in words:
            raise ValueError(f"expected {', '.join(words[:-1])} or {words[-1]}")
        return text

    return read


def yes_or_no(text: str) -> bool:
    try:
        return configparser.ConfigParser.BOOLEAN_STATES[text.lower()]
    except KeyError:
        raise ValueError("expected yes or no") from None


def folder(text: str) -> str:
    if not text:
        raise ValueError("expected the path of a folder")
    return text


def file(text: str) -> str:
    if not text:
        raise ValueError("expected the path of a file")
    return text


def address(text: str) -> str:
    """Parse host:port and return its shortest form. `localhost` becomes 127.0.0.1."""
    host, port = addresses.split(addresses.check(text))
    host = "127.0.0.1" if host == "localhost" else str(addresses.ip_of(host) or host)
    return addresses.join(host, port)


def listen(text: str) -> tuple[str, int]:
    """Parse an IP address with an optional port into (ip, port). A missing port is 0.

    >>> listen("0.0.0.0"), listen("[::]"), listen("[::1]:7401")
    (('0.0.0.0', 0), ('::', 0), ('::1', 7401))
    """
    if ip := addresses.ip_of(text.removeprefix("[").removesuffix("]")):
        return str(ip), 0
    if ":" not in text or not addresses.ip_of(addresses.host_of(address(text))):
        raise ValueError("expected an IP address with or without a port, such as 0.0.0.0 or [::]")
    return addresses.split(address(text))


def check_dashboard(address: str, *, has_keys: bool, has_proxy: bool) -> None:
    """Raise ValueError unless a dashboard may listen on `address`.

    A wildcard such as 0.0.0.0 is accepted only behind a proxy, whose address browsers use.
    """
    if not has_keys and not addresses.is_loopback(address):
        raise ValueError(
            f"{addresses.host_of(address)} is not an IPv{6 if addresses.is_ipv6(address) else 4} "
            "loopback address, and this cluster has no keys: everyone who reaches a server could "
            "read and change everything; make keys with `mapreduce keys init`, or use 127.0.0.1"
        )
    if not has_proxy:
        check_reach(address)


def check_reach(address: str, *, may_be_name: bool = False) -> None:
    """Raise ValueError unless `address` identifies a single machine.

    A host name is accepted instead of an IP address only with `may_be_name`.
    """
    host = addresses.host_of(address)
    ip = addresses.ip_of(host)
    if (ip.is_unspecified or ip.is_multicast) if ip else not may_be_name:
        raise ValueError(
            f"{host} is not the address of one machine: write its IPv4 address, or its IPv6 "
            "address in brackets; in a container, see the key `listen`"
        )


def public_url(text: str) -> str:
    """Normalize a URL to the form that browsers send, without a trailing slash.

    >>> public_url("https://Example.org:443/mapreduce/")
    'https://example.org/mapreduce'
    """
    shape = r"https?://([\w.-]+|\[[0-9A-Fa-f:]+\])(:[0-9]{1,5})?(/[\w~-][\w.~-]*)*/?"
    if not re.fullmatch(shape, text, re.ASCII):
        raise ValueError("expected a URL such as https://example.org/mapreduce")
    url = urlsplit(text)
    host = url.netloc.lower().removesuffix(":443" if url.scheme == "https" else ":80")
    return f"{url.scheme}://{host}{url.path.rstrip('/')}"


def ssh_target(text: str) -> str:
    if not re.fullmatch(r"[^\s-]\S*", text):
        raise ValueError("expected NAME or USER@NAME")
    return text


def words(text: str) -> tuple[str, ...]:
    """Split `text` into words as a shell does."""
    try:
        return tuple(shlex.split(text))
    except ValueError as error:
        raise ValueError(f"expected words as in a shell: {error}") from None


REQUIRED = object()
"""A sentinel for `Key.default`, meaning that cluster.ini must contain the setting."""


@dataclass(frozen=True)
class Key:
    """The definition of one setting in cluster.ini.

    `read` parses the value. `default` is the string used if the setting is missing, or `REQUIRED`,
    or None if `load` computes the default as described in `meaning`.
    """

    name: str
    read: Callable[[str], Any]
    default: str | object | None
    meaning: str


ENGINE = one_of("leveldb", "rocksdb")
METRICS = Key(
    "metrics",
    address,
    None,
    "host:port where Prometheus reads the server's metrics, for everyone who reaches it",
)
LISTEN = Key(
    "listen",
    listen,
    None,
    "IP address, with or without a port, to listen on if not `address`, such as 0.0.0.0",
)
CLUSTER_KEYS = (
    Key("name", name_of, DEFAULT_NAME, "name of the cluster"),
    Key("replicas", count, None, "nodes that store each key (N); default 3, or all if fewer"),
    Key("read_quorum", count, None, "replicas a get waits for (R); default over half of N"),
    Key("write_quorum", count, None, "replicas a put waits for (W); default over half of N"),
    Key("partitions", power_of_two, "64", "equal ranges of the hash space, a power of two"),
    Key(
        "timeout_s",
        seconds,
        "10",
        "seconds of silence after which a request fails",
    ),
    Key(
        "latency_target_ms",
        milliseconds_or_off,
        "100",
        "bulk work is throttled to keep 99% of an application's requests below this latency; 0: "
        "off",
    ),
    Key("fsync", yes_or_no, "yes", "yes: a put is on the disk before it is acknowledged"),
    Key(
        "reserve_mb",
        count,
        "64",
        "MiB kept free on a node's disk; with less free space, the node accepts only reads and "
        "deletes",
    ),
    Key("engine", ENGINE, None, "leveldb or rocksdb; default: the one that wrote the node's data"),
    Key(
        "compression",
        one_of("lz4", "zstd"),
        "lz4",
        "lz4 or zstd, for files; once all nodes have zstd, the cluster keeps it and refuses 0.9.0",
    ),
    Key(
        "reap_after_s",
        seconds_or_never,
        "3600",
        "seconds, longer than any request takes: the tombstone of a deleted key is kept at least "
        "twice as long; 0: for ever",
    ),
    Key(
        "keep_deleted_s",
        seconds_or_never,
        None,
        "seconds for which `dynamo undelete` can restore a deleted or replaced file; default: "
        "reap_after_s",
    ),
    Key("cache_mb", count, str(CACHE_MB), "MiB of finished work that is kept for --reuse"),
    Key(
        "cache_days",
        count,
        str(CACHE_DAYS),
        "days for which work that is kept for --reuse remains after its last use",
    ),
    Key(
        "preempt_after_s",
        seconds_or_never,
        "0",
        "seconds that a task waits before it takes a slot from a user above their share; 0: never",
    ),
    Key(
        "keys",
        folder,
        None,
        "folder with the cluster's keys, relative to this file; default keys, or none with "
        "trusted_network",
    ),
    Key(
        "trusted_network",
        yes_or_no,
        "no",
        "yes: without the setting `keys`, servers need no key, so every account and machine that "
        "reaches them can read and change everything, and run programs",
    ),
    Key("ui", address, None, "host:port of the dashboard that `mapreduce up` starts"),
    Key("ui_key", file, None, "the dashboard's key file, relative to this file"),
    Key("ui_url", public_url, None, "URL at which browsers reach the dashboard through a proxy"),
    Key("data", folder, "var", "folder for data, logs and process ids, relative to this file"),
)
NODE_KEYS = (
    Key("address", address, REQUIRED, "host:port at which others call the node"),
    LISTEN,
    Key("host", name_of, None, "the machine it runs on; default: the host of its address"),
    Key("zone", name_of, None, "the rack, room or data centre whose nodes may fail together"),
    Key(
        "capacity", capacity, None, "the node's disk space, such as 500 GB, or a weight; default 1"
    ),
    Key("data", folder, None, "the node's folder, relative to this file; default data/NAME"),
    Key("engine", ENGINE, None, "leveldb or rocksdb; default: as in [cluster]"),
    METRICS,
)
MASTER_KEYS = (
    Key("address", address, REQUIRED, "host:port at which others call the master"),
    LISTEN,
    Key("host", name_of, None, "the machine it runs on; default: the host of its address"),
    Key("zone", name_of, None, "its rack, room or data centre; default: that of its host's nodes"),
    Key(
        "election",
        address,
        None,
        "host:port for the election of the leader; needed if there is more than one master",
    ),
    METRICS,
)
WORKER_KEYS = (
    Key("node", name_of, REQUIRED, "the store node on the same machine as this worker"),
    Key("host", name_of, None, "the machine it runs on; default: that of its node"),
    Key(
        "slots", count, None, "parallel tasks; default: cpus, or CPUs of this machine / its workers"
    ),
    Key("cpus", count, None, "CPUs that tasks can ask for; default: its share, at least its slots"),
    Key("memory", size, None, "memory that tasks can ask for, such as 64 GiB; default: its share"),
    Key("gpus", count_or_none, None, "GPUs that tasks can ask for; default: its share"),
    METRICS,
    Key(
        "sandbox",
        one_of("none", "limits", "bwrap"),
        "none",
        "none; limits: its tasks have the limits below; bwrap: also, tasks have no network and see "
        "only a read-only part of the system (needs bubblewrap)",
    ),
    Key("cpu_share", percent, None, "percent of all CPUs for all its tasks; default: no limit"),
    Key("memory_mb", count, None, "MiB of memory for all its tasks; default: no limit"),
    Key("disk_mb", count, None, "MiB of scratch files for all its tasks; default: no limit"),
    Key("open_files", files, None, "open files of each process of a task; default: no limit"),
    Key(
        "processes",
        count,
        None,
        "processes of each task, including the task's own process; default: no limit",
    ),
)
GATEWAY_KEYS = (
    Key("address", address, REQUIRED, "host:port at which S3 clients call the gateway"),
    LISTEN,
    Key("host", name_of, None, "the machine it runs on; default: the host of its address"),
    Key(
        "certificate", file, None, "PEM file with its certificates for HTTPS, relative to this file"
    ),
    Key("private_key", file, None, "PEM file with the key of the certificate"),
    Key(
        "strict_listings",
        yes_or_no,
        "yes",
        "yes: listing a folder fails while a job is publishing its output there",
    ),
    METRICS,
)
HOST_KEYS = (
    Key("ssh", ssh_target, None, "its name for ssh, NAME or USER@NAME; default: the host's name"),
    Key("ssh_options", words, None, "further options for ssh, such as -p 2222"),
    Key("folder", folder, None, "the folder of cluster.ini there; default: the same path as here"),
    Key(
        "python",
        folder,
        None,
        "a Python interpreter on that host that has this package; default: run `mapreduce`",
    ),
)
KEYS: Mapping[str, tuple[Key, ...]] = {
    "cluster": CLUSTER_KEYS,
    "node": NODE_KEYS,
    "master": MASTER_KEYS,
    "worker": WORKER_KEYS,
    "s3": GATEWAY_KEYS,
    "host": HOST_KEYS,
}
