"""The command `mapreduce restart`."""

import contextlib
import json
import time
from collections.abc import Sequence
from typing import Any

import click
import msgspec

from dynamo.cli.cluster.restart import hosts
from dynamo.cli.cluster.restart.patience import STALLED_S
from dynamo.cli.cluster.restart.plan import RestartStep
from dynamo.cli.cluster.restart.rolling import RollingRestart
from dynamo.cli.cluster.up_down import this_host
from dynamo.cli.common_options import json_option
from dynamo.cli.errors import CommandError
from dynamo.cli.options import config_file_option, open_master, open_store, ssh_option
from dynamo.config import ClusterConfig
from dynamo.errors import DynamoError, RequestError
from mapreduce.cluster.launch import cluster_keys
from mapreduce.cluster.launch.cluster_processes import Say
from mapreduce.terminal import safe_text


@click.command()
@click.option(
    "--host", metavar="NAME", help="Restart only the servers of host NAME, on this machine."
)
@ssh_option
@click.option(
    "--check",
    is_flag=True,
    help="Restart nothing: wait until all servers have caught up, and print the steps.",
)
@click.option(
    "--allow-pause",
    is_flag=True,
    help="Also restart servers that the cluster can't spare, such as its only master, and let "
    "running jobs start again after an upgrade.",
)
@click.option(
    "--drain",
    "drain_s",
    type=click.FloatRange(0),
    default=30,
    show_default=True,
    metavar="SECONDS",
    help="How long to wait for a worker's tasks before restarting them elsewhere.",
)
@click.option(
    "--timeout",
    "timeout_s",
    type=click.FloatRange(0),
    metavar="SECONDS",
    help="How long to wait for restarted servers to catch up. By default, the command waits "
    f"until their repair has made no progress for {STALLED_S:g} s.",
)
@json_option
@click.option("--inventory", is_flag=True, hidden=True, help="See `hosts.inventory_here`.")
@click.option("--only", multiple=True, hidden=True, help="See `hosts.restart_here`.")
@config_file_option
def restart(
    host: str | None,
    over_ssh: bool,
    check: bool,
    allow_pause: bool,
    drain_s: float,
    timeout_s: float | None,
    as_json: bool,
    inventory: bool,
    only: tuple[str, ...],
    config: ClusterConfig,
) -> None:
    """Restart the servers host by host with the installed release, while the cluster runs.

    Before it stops anything, it checks that the cluster is healthy, and that the installed release
    works with the running nodes. If the cluster can't spare a whole host, as on a single machine,
    that host's servers are restarted one by one. The leading master is restarted last, after it has
    handed over to another master.

    If the installed release has a higher `job` or `worker` protocol number than the running servers
    (see `mapreduce --version`), the nodes and gateways are restarted first, and then all masters
    and workers together. If jobs are running, this needs --allow-pause.

    After each step it waits until the nodes have received the writes that they missed, the masters
    follow the leader's log, and the workers are registered. At the first problem it stops, and says
    what has been restarted. After a problem or Ctrl-C, run `mapreduce up`, then this command again.

    \b
    Examples:
      mapreduce restart --ssh
      mapreduce restart --ssh --check
      mapreduce restart --host 10.0.0.5
      mapreduce restart --allow-pause
    """
    if over_ssh and host is not None:
        raise RequestError("--ssh restarts all hosts; don't combine it with --host")
    names = (
        [entry.name for entry in config.hosts] if over_ssh else [this_host(config, host, "restart")]
    )
    cluster_keys.check(config)
    if inventory:
        click.echo(msgspec.json.encode(hosts.inventory_here(config, names[0])))
        return
    if only:
        click.echo("\n".join(hosts.restart_here(config, names[0], only)))
        return

    def say(line: str) -> None:
        click.echo(safe_text(line), err=as_json)

    with contextlib.ExitStack() as stack:
        rolling = RollingRestart(
            config,
            {name: hosts.Host(config, name, over_ssh) for name in names},
            stack.enter_context(open_store(config, may_be_down=True)),
            stack.enter_context(contextlib.closing(open_master(config)))
            if config.masters
            else None,
            timeout_s=timeout_s,
            drain_s=drain_s,
            say=say,
        )
        host_option = f" --host {host}" if host else ""
        progress = _Progress(" --ssh" if over_ssh else host_option)
        try:
            _run(rolling, progress, check, allow_pause, say)
        except (CommandError, DynamoError) as error:
            progress.problem = str(error)
            raise CommandError(f"{error}\n{progress.state()}") from error
        except KeyboardInterrupt as interrupt:
            progress.problem = "interrupted"
            interrupt.add_note(progress.state())
            raise
        finally:
            if as_json:
                click.echo(json.dumps(progress.as_json(rolling), indent=2))


class _Progress:
    """The progress of a restart. `options` is the --ssh or --host flag for suggested commands."""

    def __init__(self, options: str) -> None:
        self._options = options
        self.steps: Sequence[RestartStep] = ()
        self.begun = self.done = 0
        """How many steps have begun, and how many have finished."""
        self.problem = ""

    def _state_of(self, index: int) -> str:
        if index < self.done:
            return "done"
        return "unfinished" if index < self.begun else "not begun"

    def state(self) -> str:
        """Describe which steps of an aborted restart are done, and how to continue."""
        if not self.begun:
            return "Nothing was restarted."
        lines = [f"  {self._state_of(index)}: {step}" for index, step in enumerate(self.steps)]
        return "\n".join(
            [
                "The restart has stopped. Its steps:",
                *lines,
                "`mapreduce status` shows which servers are up, and their versions; their logs are "
                f"in the folder `log` of each host's data. `mapreduce up{self._options}` starts "
                f"those that are down. Then run `mapreduce restart{self._options}` again.",
            ]
        )

    def as_json(self, rolling: RollingRestart) -> dict[str, Any]:
        steps = [
            {
                "host": ", ".join(step.hosts),
                "servers": [server.label for server in step.servers],
                "pause": step.pause or None,
                "state": self._state_of(index),
            }
            for index, step in enumerate(self.steps)
        ]
        versions = {host: inventory.version for host, inventory in rolling.installed.items()}
        return {
            "installed": versions,
            "steps": steps,
            "joined_workers": rolling.joined_workers,
            "left_out": [server.label for server in rolling.left_out],
            "problem": self.problem or None,
        }


def _run(
    rolling: RollingRestart, progress: _Progress, check: bool, allow_pause: bool, say: Say
) -> None:
    rolling.check_hosts()
    if not check:
        rolling.check_started_by_up()
        rolling.check_packages()
    steps = progress.steps = rolling.steps()
    if rolling.changes:
        say(
            f"the protocols change ({', '.join(map(str, rolling.changes))}), so all masters and "
            "workers must be restarted together, after the nodes and gateways; from then on, "
            "programs that run jobs need the new release"
        )
    if check:
        checked = "nodes and gateways" if rolling.changes else "servers"
        say(f"all {checked} have caught up; a restart has these steps:")
        for step in steps:
            say(f"  {step}" + (f" (a pause: {step.pause})" if step.pause else ""))
        if jobs := _restarted_jobs(rolling, steps):
            say(f"a restart now needs --allow-pause; {jobs}")
        return
    if not allow_pause:
        _refuse_pauses(rolling, steps)
    for step in steps:
        if not allow_pause:
            _refuse_pauses(rolling, [step])  # a job may have started meanwhile
        began_at = time.monotonic()
        progress.begun += 1
        version = rolling.installed[step.hosts[0]].version
        say(f"step {progress.begun} of {len(steps)}: {step}, with release {version}")
        rolling.perform(step)
        progress.done += 1
        say(f"  caught up after {time.monotonic() - began_at:.0f} s")
    say("all steps are done")
    _say_what_remains(rolling, say)


def _refuse_pauses(rolling: RollingRestart, steps: Sequence[RestartStep]) -> None:
    pauses = [
        f"\n  without {step}, {step.pause}" for step in steps if step.pause and not step.is_joint
    ]
    cost = "requests may fail for some seconds, and " if pauses else ""
    if jobs := _restarted_jobs(rolling, steps):
        pauses.append(f"\n  {jobs}")
    fate = "start again from the beginning" if jobs else "go on afterwards"
    if pauses:
        raise CommandError(
            f"this cluster can't be restarted without a pause:{''.join(pauses)}\n"
            f"--allow-pause restarts it anyway: {cost}running jobs {fate}"
        )


def _restarted_jobs(rolling: RollingRestart, steps: Sequence[RestartStep]) -> str:
    """Return a message naming the running jobs that `steps` would restart, or "" if none."""
    jobs = rolling.running_jobs() if any(step.is_joint for step in steps) else []
    return f"these jobs would restart, unless you let them end: {', '.join(jobs)}" if jobs else ""


def _say_what_remains(rolling: RollingRestart, say: Say) -> None:
    if rolling.left_out:
        labels = " ".join(server.label for server in rolling.left_out)
        say(
            "masters and workers were not restarted, because other hosts have some too. When the "
            "nodes of all hosts are done, stop them on every host, here with "
            f"`mapreduce down {labels}`; then run `mapreduce up --host NAME` on each"
        )
    if rolling.joined_workers:
        first = "upgrade them, as the new masters refuse them" if rolling.changes else "drain them"
        say(
            f"these workers are not in cluster.ini; {first}, and start them again on their "
            f"machines: {', '.join(rolling.joined_workers)}"
        )
