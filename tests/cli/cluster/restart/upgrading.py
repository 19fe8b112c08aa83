"""Run a release's commands, and wait until all servers report a version."""

import json

from tests.integration.releases import THIS
from tests.support.waiting import DEADLINE_S, wait_until


def run(release, folder, line, timeout_s=DEADLINE_S):
    ended = release.run(folder, *line.split(), timeout_s=timeout_s)
    assert not ended.returncode, f"{line}\n{ended.stdout}{ended.stderr}"
    return ended.stdout


def versions(folder):
    servers = json.loads(THIS.run(folder, "mapreduce", "status", "--json").stdout)
    return {server["name"]: server["version"] for server in servers}


def await_version(folder, version):
    wait_until(lambda: {*versions(folder).values()} == {version}, f"only servers of {version}")
