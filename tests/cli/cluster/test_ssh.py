"""sshd gives a command to the user's login shell, which need not quote as sh does."""

import shlex
import shutil
import subprocess

import pytest

from dynamo.cli.cluster.ssh import for_any_shell

AWKWARD = 'it\'s 100% \\n \\\\ !! $HOME `x` "é"\n\ttwo lines\\'


@pytest.mark.parametrize("shell", ["sh", "bash", "tcsh", "fish"])
def test_remote_script_keeps_its_quoting_stdin_and_exit_status_in_any_shell(shell, tmp_path):
    if shutil.which(shell) is None:
        pytest.skip(f"needs the shell {shell}")
    command = for_any_shell(f"printf %s {shlex.quote(AWKWARD)}\ncat\nexit 91")
    home = ["env", f"HOME={tmp_path}"]
    ended = subprocess.run(
        [*home, shell, "-c", command], input=b"given", capture_output=True, check=False
    )
    assert (ended.returncode, ended.stdout.decode()) == (91, f"{AWKWARD}given")
