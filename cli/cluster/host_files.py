"""Checks another host over ssh, and gives it cluster.ini and the key files that it needs."""

import functools
import shlex
from pathlib import Path, PurePosixPath

import msgspec

from dynamo import keyfiles, release
from dynamo.cli import version
from dynamo.cli.cluster import ssh
from dynamo.cli.cluster.ssh import CommandResult
from dynamo.cli.cluster.survey import Survey, names_folder
from dynamo.cli.errors import CommandError
from dynamo.config import ClusterConfig, HostConfig
from dynamo.config.sections import read_sections
from dynamo.errors import ConfigError
from dynamo.keyfiles import SERVER_KEY, KeyFile
from mapreduce.cluster.launch import cluster_keys
from mapreduce.cluster.launch.cluster_processes import Say, servers

NOT_FOUND = (126, 127)
UNUSABLE = 91
"""The exit status of the shell fragments below if a folder or file can't be used."""

ENTER = "mkdir -p {folder} && cd {folder} || exit 91\n"
PLACE = """
cat > {file}.new.$$ || exit 91
if [ ! -e {file} ]; then mv {file}.new.$$ {file} && echo copied
elif cmp -s {file}.new.$$ {file}; then rm {file}.new.$$; echo same
elif [ {copy} = yes ]; then mv {file}.new.$$ {file} && echo replaced
else rm {file}.new.$$; echo differs
fi
"""
READ = """
if [ ! -e {file} ]; then echo missing
else printf 'contains '; tr -d '\\r\\n' < {file} || exit 91; echo
fi
"""
SURVEY = """
cat > {file}.new.$$ || exit 91
{mapreduce} up --survey={file} --host={host} --config=./{file}.new.$$
status=$?; rm {file}.new.$$; exit $status
"""


class HostFiles:
    """The files of the cluster on one host. The methods raise `CommandError`."""

    def __init__(self, config: ClusterConfig, host: HostConfig, say: Say) -> None:
        self._config = config
        self._host = host
        self._say = say
        self._settings = read_sections(config.path)["cluster"]

    def prepare(self, *, copy: bool = False, replace_key: bool = False) -> None:
        """Check the host's release and folder, and copy the files that the host lacks.

        A file that differs from ours is an error, unless `copy` allows replacing it. See
        `_check_may_replace` for the servers' key, and for `replace_key`.
        """
        self._check_release()
        if self._config.keys is None:
            self._place_config(copy)
            return
        ours = keyfiles.read(self._config.keys / SERVER_KEY)
        if not names_folder(self._config, self._host.name):
            self._refuse_twin(ours)
        theirs = self._read_key(self._server_key)
        differs = theirs is not None and theirs != msgspec.structs.replace(ours, path="")
        # Ask before cluster.ini is replaced, because the old file says where the data is.
        is_protected = differs and self._survey.is_in_use
        self._place_config(copy)
        if theirs and is_protected:
            self._check_may_replace(ours, theirs, replace_key)
        if theirs is None or differs:
            self._place_key(Path(ours.path), self._server_key, copy or replace_key)
        self._place_dashboard_key(ours, copy)

    def update_key(self) -> None:
        """Give the host the servers' key after a step of a rotation, unless its key is newer."""
        assert self._config.keys is not None
        ours = keyfiles.read(self._config.keys / SERVER_KEY)
        if theirs := self._read_key(self._server_key):
            self._check_may_replace(ours, theirs, is_forced=True)
        self._place_key(Path(ours.path), self._server_key, copy=True)

    # Checks --------------------------------------------------------------------------------------

    def _check_release(self) -> None:
        name = self._host.name
        command = f"{ssh.mapreduce_on(self._host)} --version"
        ended = self._run(command)
        if ended.status or not ended.lines:
            what = "not found" if ended.status in NOT_FOUND else f"exit status {ended.status}"
            raise CommandError(
                f"host {name}: `{command}` there: {what}: {_last_error(ended)}; install this "
                f"package there; if ssh does not find its `mapreduce`, add python = PATH to "
                f"[host {name}]"
            )
        there, numbers = version.parse(ended.lines)
        if reason := release.mismatch(f"host {name}", there, numbers, "this host"):
            raise CommandError(reason)

    def _refuse_twin(self, ours: KeyFile) -> None:
        """Raise if the host keeps this cluster's data in a folder other than the assumed one."""
        name = self._host.name
        for folder, public_keys in self._survey.other_folders.items():
            if public_keys & cluster_keys.lineage(ours):
                raise CommandError(
                    f"host {name}: this cluster was last started from {folder}, which still holds "
                    f"its data; servers in {self._host.folder} would not have that data. Add "
                    f"`folder = {folder}` to the section [host {name}] of cluster.ini, and run "
                    "`mapreduce up --ssh --copy`. To move the cluster on purpose, set `folder` to "
                    "the new folder"
                )

    def _check_may_replace(self, ours: KeyFile, theirs: KeyFile, is_forced: bool) -> None:
        """Raise unless our key is newer than the host's, or `is_forced` and it is not older.

        Running servers load a changed key file at once, so an older file would make them accept
        a key that has been replaced, perhaps because it had leaked.
        """
        there = f"{self._host.ssh}:{PurePosixPath(self._host.folder, self._server_key)}"
        if cluster_keys.is_newer(theirs, ours):
            raise CommandError(
                f"host {self._host.name}: its key is kept, because it is newer than {ours.path} "
                f"here; replace your key with a copy of {there}, and run the command again"
            )
        if not (is_forced or cluster_keys.is_newer(ours, theirs)):
            raise CommandError(
                f"host {self._host.name}: {self._server_key} differs from {ours.path} here, and is "
                "kept, because the files don't show which key is newer. If yours is outdated, "
                f"replace it with a copy of {there}. If yours is the right key, run "
                "`mapreduce up --ssh --copy --replace-key`"
            )

    @functools.cached_property
    def _survey(self) -> Survey:
        script = SURVEY.format(
            mapreduce=ssh.mapreduce_on(self._host),
            file=shlex.quote(self._config.path.name),
            host=shlex.quote(self._host.name),
        )
        ended = self._run(script, self._config.path.read_bytes())
        if ended.status or not ended.lines:
            reason = _last_error(ended).removeprefix("Error: ")
            raise CommandError(f"host {self._host.name}: {reason}")
        return msgspec.json.decode(ended.lines[0], type=Survey)

    # Files ---------------------------------------------------------------------------------------

    @property
    def _server_key(self) -> PurePosixPath:
        """The path of the servers' key on the host, which may be relative to its folder."""
        return PurePosixPath(self._settings[0].get("keys"), SERVER_KEY)

    def _place_config(self, copy: bool) -> None:
        path = self._config.path
        ended = self._run(_place(path.name, copy), path.read_bytes())
        self._report_placed(path, PurePosixPath(self._host.folder, path.name), ended)

    def _place_dashboard_key(self, server_key: KeyFile, copy: bool) -> None:
        """Copy the file `ui_key` to the host, if the dashboard runs there."""
        here = self._config.ui_key
        kinds = {server.kind for server in servers(self._config) if server.host == self._host.name}
        if here is None or "ui" not in kinds:
            return
        try:
            ours = keyfiles.read(here)
        except ConfigError as error:
            self._say(f"warning: ui_key is not copied to {self._host.name}: {error}")
            return
        there = PurePosixPath(self._settings[0].get("ui_key"))
        theirs = self._read_key(there)
        # Two copies of a user's key may differ, because each copy follows rotations on its own.
        if not (theirs and theirs.public == ours.public and server_key.public in theirs.servers):
            self._place_key(here, there, copy)

    def _read_key(self, there: PurePosixPath) -> KeyFile | None:
        """Return a key of the host, or None if the file is missing or is not a key file."""
        ended = self._run(READ.format(file=ssh.shell_path(str(there))), subject=there)
        if ended.status or not ended.lines:
            raise self._unusable(there.parent, ended)
        return keyfiles.decode(ended.lines[0].removeprefix("contains ").encode())

    def _place_key(self, here: Path, there: PurePosixPath, copy: bool) -> None:
        enter = ENTER.format(folder=ssh.shell_path(f"{there.parent}/"))
        script = f"umask 077\n{enter}{_place(there.name, copy)}"
        self._report_placed(here, there, self._run(script, here.read_bytes(), subject=there))

    def _report_placed(self, here: Path, there: PurePosixPath, ended: CommandResult) -> None:
        """Report what `PLACE` printed; raise if the host has a different file."""
        if ended.status or not ended.lines:
            raise self._unusable(there.parent, ended)
        result = ended.lines[0]
        if result == "differs":
            raise CommandError(
                f"host {self._host.name}: {there} differs from {here} here; make them equal, or "
                "replace it with `mapreduce up --ssh --copy`"
            )
        if result != "same":
            self._say(f"{self._host.name}: {here.name} {result}")

    def _run(
        self, script: str, stdin: bytes = b"", subject: PurePosixPath | None = None
    ) -> CommandResult:
        """Run a script in the host's folder. An error names the folder of the file `subject`."""
        enter = ENTER.format(folder=ssh.shell_path(self._host.folder))
        ended = ssh.run(self._host, enter + script, stdin)
        if ended.status == UNUSABLE:
            raise self._unusable(subject.parent if subject else self._host.folder, ended)
        return ended

    def _unusable(self, folder: PurePosixPath | str, ended: CommandResult) -> CommandError:
        return CommandError(
            f"host {self._host.name}: the folder {folder} can't be used: {_last_error(ended)}"
        )


def _place(file_name: str, copy: bool) -> str:
    """Return a shell script that saves its stdin under `file_name`."""
    return PLACE.format(file=shlex.quote(file_name), copy="yes" if copy else "no")


def _last_error(ended: CommandResult) -> str:
    return " ".join(ended.errors[-1:]) or "no error message"
