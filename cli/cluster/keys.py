"""The `mapreduce keys` commands, which create, rotate and revoke credentials."""

import contextlib
import shlex
import time
from pathlib import Path

import click
import msgspec
from msgspec.structs import replace

from dynamo import keyfiles, users
from dynamo.cli.cluster import remote_hosts
from dynamo.cli.common_options import CONTEXT_SETTINGS, json_option
from dynamo.cli.errors import CommandGroup
from dynamo.cli.options import (
    config_file_option,
    config_option,
    open_store,
    ssh_option,
    unread_config_option,
)
from dynamo.cli.store.s3 import first_gateway
from dynamo.cli.ui import identity
from dynamo.cli.views import gateway_view, servers_view, show
from dynamo.config import ClusterConfig, load
from dynamo.config.from_key import addresses_of
from dynamo.config.keys import name_of
from dynamo.errors import DynamoError, RequestError, Unreachable
from dynamo.keyfiles import KeyFile, Role
from dynamo.net.client import Client, inspect
from dynamo.net.transport.sockets import new_key
from dynamo.s3 import credentials
from dynamo.system import lookup
from mapreduce.cluster.launch import cluster_keys
from mapreduce.cluster.launch.processes import wait_for

ROLES = [role.value for role in (Role.READER, Role.USER, Role.ADMIN)]
CELLS: show.Cells = {
    "name": lambda person: person.name + " (S3)" * bool(person.access_key),
    "role": lambda person: person.role,
    "buckets": lambda person: ", ".join(person.buckets) or "(all)",
    "added": lambda person: show.minute(person.added_at),
    "outdated": lambda person: show.minute(person.outdated_at),
    "revoked": lambda person: show.minute(person.revoked_at),
}
ACCEPTED_S = 10.0
"""How long `add` waits for servers to accept the new key."""
POLL_S = 0.2
STILL_OPEN = "the servers still accept clients without a key: run `mapreduce keys require`"
NEXT_KEY = "next.key"
NOTICE_POLL_S = 0.5
CONTINUE_S = 10.0
"""How long to wait for servers to load a changed key file before telling the user."""


@click.group("keys", cls=CommandGroup, context_settings=CONTEXT_SETTINGS)
def keys_group() -> None:
    """Manage the keys that give access to the cluster.

    Servers with keys encrypt every connection, and accept only users whose key they know.

    \b
    Example:
      mapreduce keys add ann
      DYNAMO_KEY=ann.key dynamo status
    """


@keys_group.command(short_help="Make the servers' key of an existing cluster.")
@click.option("--rolling", is_flag=True,
              help="Also accept clients without a key, until "
                   "`mapreduce keys require`.")  # fmt: skip
@unread_config_option
def init(rolling: bool, config: str) -> None:
    """Make the servers' key of an existing cluster. `mapreduce init` does it for a new one.

    It writes `server.key` into the folder `keys` next to cluster.ini, and adds the line `keys =
    keys` to cluster.ini. Whoever has this key can do everything.

    With --rolling, a running cluster switches to keys without downtime: restart its servers one
    at a time, make keys for its users, then run `mapreduce keys require`.

    \b
    Examples:
      mapreduce keys init
      mapreduce keys init --rolling
    """
    _make_first_key(load(config), rolling)


def _make_first_key(config: ClusterConfig, rolling: bool) -> None:
    folder = config.keys or config.path.parent / keyfiles.FOLDER
    if config.keys is not None and lookup.exists(folder / keyfiles.SERVER_KEY):
        raise RequestError(f"{config.path} has keys already, in {folder}")
    cluster_keys.create(folder, config.name, rolling)
    if "keys" not in config.given:
        cluster_keys.add_setting(config.path)
    if rolling:
        click.echo(
            f"{folder / keyfiles.SERVER_KEY} written; restart the servers one after the other, "
            "as `mapreduce restart` does, then call `mapreduce keys require`"
        )
        return
    ssh, copy = (" --ssh", " --copy") if len(config.hosts) > 1 else ("", "")
    click.echo(
        f"{folder / keyfiles.SERVER_KEY} written; the servers use it when they start: "
        f"`mapreduce down{ssh}`, then `mapreduce up{ssh}{copy}`"
    )


def _new_name(value: str) -> str:
    if value == Role.SERVER:
        raise click.BadParameter("this name is reserved for the cluster's servers; choose another")
    try:
        return name_of(value)
    except ValueError as error:
        raise click.BadParameter(str(error)) from None


@keys_group.command(short_help="Make a key for a user.")
@click.argument("name", callback=lambda _context, _parameter, value: _new_name(value))
@click.option("--role", type=click.Choice(ROLES), default=Role.USER.value, show_default=True,
              help="What the key permits.")  # fmt: skip
@click.option("-o", "--output", "to", type=click.Path(path_type=Path), metavar="FILE",
              help="The new key file.  [default: NAME.key]")  # fmt: skip
@config_option
def add(name: str, role: str, to: Path | None, config: ClusterConfig) -> None:
    """Make a key file for the user NAME. Needs the role admin.

    \b
    reader  may read all data, and see the state of the cluster and its jobs
    user    may also write data, and run jobs and change their own
    admin   may also change the members, the keys, and everyone's jobs

    Give the file to the user. It contains the servers' addresses, so the user needs no
    cluster.ini. Anyone with a copy of the file can act as NAME.

    \b
    Examples:
      mapreduce keys add ann
      mapreduce keys add dashboard --role reader -o dashboard.key
    """
    path = to or Path(f"{name}.key")
    own = _own_key(config, Role.ADMIN)
    key = new_key(name, Role(role), cluster=own.cluster, servers=own.servers)
    key = replace(key, plain_until=own.plain_until, addresses=addresses_of(config))
    try:
        keyfiles.write(path, key)
    except FileExistsError:
        raise RequestError(f"{path} exists already; name another file with -o") from None
    try:
        with open_store(config) as store:
            users.add(store, key, own.name)
    except BaseException:
        path.unlink()
        raise
    _wait_until_accepted(config, path)
    click.echo(
        f"{path} written. Give it to {name}; commands use it with {keyfiles.ENVIRONMENT}={path}"
    )


@keys_group.command(short_help="Print S3 credentials for a user or a tool.")
@click.argument("name")
@click.option("--bucket", "buckets", multiple=True, metavar="BUCKET",
              help="Limit the tool NAME to this bucket. Repeatable.")  # fmt: skip
@click.option("--role", type=click.Choice([Role.READER.value, Role.USER.value]),
              help="With --bucket: the role `user` can also write.  [default: reader]")  # fmt: skip
@json_option
@config_file_option
def s3(
    name: str, buckets: tuple[str, ...], role: str | None, as_json: bool, config: ClusterConfig
) -> None:
    """Print shell commands that set the S3 credentials of NAME and the gateway's address.

    Needs the servers' key. A user's credentials have the permissions of the user's key, so they
    can read all buckets. With --bucket, NAME is a tool that has no key file and can access only
    those buckets.

    Credentials are valid until NAME is revoked or the servers' key changes, and each call prints
    the same ones. A cluster without keys has the same credentials for everyone.

    \b
    Examples:
      eval "$(mapreduce keys s3 ann)"
      mapreduce keys s3 charts --bucket reports
      mapreduce keys s3 tracker --bucket models --bucket runs --role user
    """
    if role and not buckets:
        raise click.UsageError("--role needs --bucket: a user has the role of their key")
    if buckets and config.keys is None:
        raise RequestError(
            f"{config.path} has no keys, so everyone can use every bucket; --bucket needs "
            "`mapreduce keys init`"
        )
    issued = credentials.OPEN
    if config.keys is not None:
        own = _own_key(config, Role.SERVER)
        if buckets and own.plain_until:
            raise RequestError(STILL_OPEN)
        with open_store(config) as store:
            if buckets:
                tool = _new_name(name)
                tool_role = Role(role or Role.READER)
                issued, key = credentials.issue_for_tool(store, own, tool, tool_role, buckets)
            else:
                issued, key = credentials.issue(store, own, name)
        nodes = inspect.answering(config.node_addresses.values(), own)
        wait_for(lambda: inspect.answering(nodes, key) == nodes, ACCEPTED_S, POLL_S)
    settings = gateway_view.settings(first_gateway(config), *issued)
    if as_json:
        show.answer(as_json, settings, [])
    else:
        click.echo("\n".join(f"export {var}={shlex.quote(text)}" for var, text in settings.items()))
        # Clients would send a token that is left over from other credentials.
        click.echo("unset AWS_SESSION_TOKEN\nunset AWS_SECURITY_TOKEN")


@keys_group.command("list", short_help="List the users' keys.")
@json_option
@config_option
def list_keys(as_json: bool, config: ClusterConfig) -> None:
    """List the keys of users and tools, oldest first, including revoked keys.

    A key is outdated if `mapreduce keys rotate --now` has changed the servers' key since. Its file
    no longer works, unless it was in use during the rotation: revoke the key, and add a new one.

    \b
    Example:
      mapreduce keys list
    """
    _own_key(config, Role.READER)
    with open_store(config) as store:
        all_users = users.everyone(store)
    value = [
        {
            **msgspec.structs.asdict(user),
            "revoked_at": user.revoked_at or None,
            "outdated_at": user.outdated_at or None,
            "buckets": list(user.buckets) or None,
            "access_key": user.access_key.partition("/")[0],
        }
        for user in all_users
    ]
    show.answer(as_json, value, [show.table(CELLS, all_users)])


@keys_group.command(short_help="Revoke a user's key.")
@click.argument("name")
@config_option
def revoke(name: str, config: ClusterConfig) -> None:
    """Revoke the key of the user or tool NAME. Needs the role admin.

    Servers refuse the key, and the S3 credentials of NAME, within seconds. Data and jobs of NAME
    are kept. If this command fails, the key may still be valid: run it again.

    \b
    Example:
      mapreduce keys revoke ann
    """
    own = _own_key(config, Role.ADMIN)
    with open_store(config) as store:
        users.revoke(store, name, own.name)
    click.echo(f"the key of {name} is revoked; servers refuse it within seconds")


@keys_group.command(short_help="Refuse clients without a key from now on.")
@ssh_option
@config_file_option
def require(over_ssh: bool, config: ClusterConfig) -> None:
    """Refuse clients without a key from now on, after `mapreduce keys init --rolling`.

    All servers must be running, and must have been restarted since `keys init`. If they are on
    several hosts, --ssh copies the changed `server.key` to them.

    \b
    Example:
      mapreduce keys require
    """
    _own_key(config, Role.SERVER)
    Rotation(config, over_ssh).require()
    click.echo("all servers refuse clients without a key")


@keys_group.command(short_help="Change the servers' key.")
@click.option(
    "--now",
    is_flag=True,
    help="Do both steps at once, for example if the old key leaked. All users then need new key "
    "files.",
)
@ssh_option
@config_file_option
def rotate(now: bool, over_ssh: bool, config: ClusterConfig) -> None:
    """Change the servers' key without downtime. Run this command twice.

    The first run announces the new key, which is added to each user's key file when the file is
    next used. The second run switches to the new key. Key files that were not used between the two
    runs stop working, and their owners need new ones. The second run also revokes all S3
    credentials.

    All servers must be running. If they are on several hosts, --ssh copies the new `server.key` to
    them.

    \b
    Examples:
      mapreduce keys rotate
      mapreduce keys rotate --now --ssh
    """
    _own_key(config, Role.SERVER)
    rotation = Rotation(config, over_ssh)
    if not rotation.is_announced:
        rotation.announce()
        if not now:
            click.echo(
                "the new key is announced; run `mapreduce keys rotate` again to switch to it. "
                "Users who do not connect before then will need a new key file"
            )
            return
    rotation.finish(is_sudden=now)
    click.echo("all servers use the new key, and refuse the old one")


def _wait_until_accepted(config: ClusterConfig, path: Path) -> None:
    """Wait up to `ACCEPTED_S` until all reachable servers accept the new key file `path`.

    Servers reload the list of keys only every few seconds.
    """
    unreachable = set(servers_view.silent(config))
    keyfiles.use(str(path))
    wait_for(lambda: unreachable.issuperset(servers_view.silent(config)), ACCEPTED_S, POLL_S)


def _renewal_commands(config: ClusterConfig, user: users.Person) -> list[str]:
    """Return the subcommands that replace a user's key, and restart a dashboard that uses it."""
    revoke = f"keys revoke {user.name}"
    add = f"keys add {user.name} --role {user.role}"
    dashboard_key = None
    with contextlib.suppress(DynamoError):  # the file may be on the dashboard's host only
        dashboard_key = identity.configured_key(config)
    if dashboard_key is None or dashboard_key.public != user.public:
        return [revoke, add]
    commands = [revoke, f"{add} -o {shlex.quote(str(config.ui_key))}"]
    if config.ui:
        ssh, copy = (" --ssh", " --copy") if len(config.hosts) > 1 else ("", "")
        commands += [f"down{ssh} {shlex.quote(f'ui-{config.ui}')}", f"up{ssh}{copy}"]
    return commands


def _own_key(config: ClusterConfig, role: Role) -> KeyFile:
    """Return the key that this command uses.

    Raises `RequestError` if there is no key or if it lacks `role`. The servers enforce the
    role too; checking here only improves the message.
    """
    key = keyfiles.chosen()
    if key is None:
        raise RequestError(f"{config.path} has no keys; make them with `mapreduce keys init`")
    if not key.role.includes(role):
        raise RequestError(
            f"{key.name} ({key.role}) may not change the keys: that needs the role {role}"
        )
    return key


class Rotation:
    """Changes the key of running servers, in steps that each leave them able to reach one another.

    `server.key` has the key pair that servers use, and the public keys that they accept from each
    other. Running servers notice a change of the file within seconds; `over_ssh` copies it to the
    other hosts. The steps, with the old key A and the new key B:

        use A, accept A and B      B is announced, and added to users' key files as they connect
        use B, accept A and B      once all servers accept B
        use B, accept B            once all servers use B

    The new pair waits in `next.key`. A command that was interrupted continues where it stopped.

    A running cluster without keys gets its first one in the same way: its servers have the key, but
    still serve everyone (`accepts_plain`), until `require`.
    """

    def __init__(self, config: ClusterConfig, over_ssh: bool) -> None:
        assert config.keys is not None
        self._config = config
        self._over_ssh = over_ssh
        self._file = config.keys / keyfiles.SERVER_KEY
        self._next = config.keys / NEXT_KEY
        self._addresses = {*config.node_addresses.values(), *config.master_addresses.values()}

    @property
    def is_announced(self) -> bool:
        """Whether `announce` has created a new key and `finish` has not yet completed."""
        return lookup.exists(self._next)

    def announce(self) -> None:
        """Create a new key and wait until all servers accept it."""
        old = keyfiles.read(self._file)
        if old.plain_until:
            raise RequestError(STILL_OPEN)
        self._check_all_answer(old)
        new = new_key(old.name, cluster=old.cluster)
        keyfiles.write(self._next, new)
        self._let_accept(old, new)

    def finish(self, *, is_sudden: bool) -> None:
        """Switch all servers to the new key, then make them refuse the old key.

        `is_sudden` says that users had no time to learn the new key.
        """
        old = keyfiles.read(self._file)
        new = keyfiles.read(self._next)
        if old.public != new.public:
            self._let_accept(old, new)  # repeated because `announce` may have been interrupted
            self._store(replace(new, servers=(new.public, old.public)))
        self._wait(replace(new, servers=(new.public,)), "use the new key")
        self._store(new)
        self._revoke_access_keys()
        if is_sudden:
            self._mark_outdated_keys()
        self._next.unlink()

    def _mark_outdated_keys(self) -> None:
        """Mark the users' key files that were written before the new key was announced."""
        with Client(self._config.node_addresses.values(), key=self._file) as store:
            outdated = users.mark_outdated(store, added_before=self._next.stat().st_mtime)
        if not outdated:
            return
        outdated.sort(key=lambda user: user.name)
        names = ", ".join(user.name for user in outdated)
        click.echo(f"{names}: key files outdated; delete the old files, then run")
        for user in outdated:
            for command in _renewal_commands(self._config, user):
                click.echo(f"  mapreduce {command}")

    def _revoke_access_keys(self) -> None:
        """Revoke all S3 credentials, since anyone with the old server key can derive them."""
        with Client(self._config.node_addresses.values(), key=self._file) as store:
            revoked = users.revoke_access_keys(store, Role.SERVER)
        if listed := ", ".join(sorted({user.name for user in revoked if not user.buckets})):
            click.echo(f"{listed}: S3 credentials revoked; `mapreduce keys s3` makes new ones")
        for tool in (user for user in revoked if user.buckets):
            options = (f"--bucket={bucket}" for bucket in tool.buckets)
            again = shlex.join(
                ["mapreduce", "keys", "s3", tool.name, *options, "--role", tool.role]
            )
            click.echo(f"{tool.name}: S3 credentials revoked; `{again}` makes new ones")

    def _let_accept(self, old: KeyFile, new: KeyFile) -> None:
        self._store(replace(old, servers=(old.public, new.public)))
        self._wait(replace(new, servers=(old.public,)), "accept the new key")

    def require(self) -> None:
        """Make all servers refuse clients without a key."""
        key = replace(keyfiles.read(self._file), accepts_plain=False)
        self._check_all_answer(key)
        self._store(key)
        strict = replace(key, plain_until=0.0)
        self._wait(strict, "use their key")
        self._store(strict)

    def _check_all_answer(self, key: KeyFile) -> None:
        if silent := self._addresses - inspect.answering(self._addresses, key):
            raise Unreachable(
                f"no answer from {', '.join(sorted(silent))}: the key is changed only when all "
                "servers run; see `mapreduce status`"
            )

    def _store(self, key: KeyFile) -> None:
        keyfiles.replace(self._file, cluster_keys.next_revision(keyfiles.read(self._file), key))
        if self._over_ssh:
            remote_hosts.copy_key(self._config, click.echo)

    def _wait(self, key: KeyFile, what: str) -> None:
        """Wait until all servers answer a client that uses `key`."""
        ask_at = time.monotonic() + CONTINUE_S
        while silent := self._addresses - inspect.answering(self._addresses, key):
            if time.monotonic() > ask_at:
                if len(self._config.hosts) > 1 and not self._over_ssh:
                    click.echo(f"copy {self._file} to the other hosts now", err=True)
                listed = ", ".join(sorted(silent))
                click.echo(f"waiting until the servers at {listed} {what}", err=True)
                ask_at = float("inf")
            time.sleep(NOTICE_POLL_S)
