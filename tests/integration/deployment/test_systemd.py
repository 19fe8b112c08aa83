"""Follows docs/operating/services.md under real systemd, in a virtual machine.

The commands are read from the page. Run pytest with `-s` to watch them.
"""

import re
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.integration import wheels
from tests.integration.deployment import virtual_machine
from tests.integration.deployment.virtual_machine import VirtualMachine
from tests.support.environments import CONSTRAINTS
from tests.support.paths import ROOT
from tests.support.waiting import wait_until

PAGE = (ROOT / "docs/operating/services.md").read_text("utf-8")
ADDRESS = "10.0.0.5"
CLUSTER_INI = f"""
[cluster]
data = /var/lib/dynamo
[node n1]
address = {ADDRESS}:7400
[master m1]
address = {ADDRESS}:7401
[worker w1]
node = n1
metrics = 127.0.0.1:7402
[s3 g1]
address = 127.0.0.1:7403
host = {ADDRESS}
"""
THREE_NODES_INI = """
[cluster]
trusted_network = yes
partitions = 4
""" + "".join(f"[node n{number}]\naddress = 127.0.0.1:741{number}\n" for number in (1, 2, 3))
UNITS = "dynamo-node@n1 dynamo-master@m1 dynamo-worker@w1 dynamo-s3@g1"
BOOK = "to be or not to be\n"
COUNTS = "be\t2\nnot\t1\nor\t1\nto\t2"
WAITING_JOB = """
import getpass, os, time

def MyMapper(key, value):
    open(os.path.expanduser("~/task-started"), "w").close()
    while not os.path.exists("/run/task-may-finish"):
        time.sleep(0.5)
    yield "account", getpass.getuser()
"""
GREEDY_JOB = """
def MyMapper(key, value):
    yield "size", len(b"x" * 2**30)
"""


def page_commands(word: str) -> list[str]:
    """Return the commands of the page's only console block that contains `word`."""
    blocks = re.findall(r"^```console\n(.*?)^```$", PAGE, re.DOTALL | re.MULTILINE)
    (block,) = (block for block in blocks if word in block)
    return [line.removeprefix("# ") for line in block.splitlines()]


def install_package(root: Path, folder: Path) -> None:
    """Run the page's installation commands, with a folder of wheels in place of a package index."""
    home = root / "root"
    wheels.build(folder, "gateway,metrics").rename(home / "libraries")
    (home / "dist").mkdir()
    (wheel,) = home.glob("libraries/dynamo_mapreduce-*.whl")
    shutil.move(wheel, home / "dist")
    shutil.copy(CONSTRAINTS, home)
    shutil.copytree(ROOT / "examples", home / "examples")
    for line in page_commands("pip install"):
        virtual_machine.run_in_chroot(root, f"PIP_NO_INDEX=1 PIP_FIND_LINKS=libraries {line}")


def write_files(root: Path) -> None:
    """Write the cluster's configuration and key, and the jobs and their input."""
    (root / "etc/dynamo").mkdir()
    (root / "etc/dynamo/cluster.ini").write_text(CLUSTER_INI)
    keys_init = "/opt/dynamo/bin/mapreduce keys init --config /etc/dynamo/cluster.ini"
    # On the page, an ordinary user creates the key.
    virtual_machine.run_in_chroot(root, f"{keys_init} && chown -R 1000:1000 /etc/dynamo")
    (root / "root/three.ini").write_text(THREE_NODES_INI)
    (root / "root/book.txt").write_text(BOOK)
    (root / "root/waiting.py").write_text(WAITING_JOB)
    (root / "root/greedy.py").write_text(GREEDY_JOB)


@pytest.fixture
def machine(tmp_path: Path) -> Iterator[VirtualMachine]:
    virtual_machine.skip_unless_supported()
    root = tmp_path / "root"
    virtual_machine.install_debian(root, "python3-venv")
    install_package(root, tmp_path)
    write_files(root)
    machine = VirtualMachine(root, tmp_path)
    shutil.rmtree(root)
    machine.power_on()
    yield machine
    machine.cut_power()
    (tmp_path / "disk").unlink()


def wait_for(machine: VirtualMachine, line: str) -> None:
    wait_until(lambda: machine.attempt(line)[0] == 0, line, poll_s=2)


def add_address(machine: VirtualMachine) -> None:
    machine.run(f"ip address add {ADDRESS}/32 dev lo")


def wait_for_cluster(machine: VirtualMachine) -> None:
    """Wait for the worker and the gateway, which become ready only after the master and the node.

    Bash sends the requests, because starting Python for each poll would slow down the servers.
    """
    for port, path in (7402, "/ready"), (7403, "/health"):
        request = f"printf 'GET {path} HTTP/1.0\\r\\n\\r\\n' >&3"
        connection = f"3<>/dev/tcp/127.0.0.1/{port}"
        wait_for(machine, f"({request} && head -n 1 <&3 | grep 200) {connection}")


def start_services(machine: VirtualMachine) -> None:
    machine.wait_for_shell()
    add_address(machine)
    for line in page_commands("groupadd") + page_commands("useradd"):
        machine.run(line)
    wait_for_cluster(machine)
    for line in page_commands("journalctl"):
        machine.run(line)


def check_worker_outlives_a_task_that_runs_out_of_memory(machine: VirtualMachine) -> None:
    show_pid = "systemctl show --value --property MainPID dynamo-worker@w1"
    worker_pid = machine.run(show_pid)
    machine.run("systemctl set-property --runtime dynamo-worker@w1 MemoryMax=400M")
    submit = "mapreduce submit greedy.py book.txt -o /out/greedy --reducers 0 --max-attempts 1"
    assert machine.attempt(submit)[0] == 1
    machine.run("grep 'oom_kill [1-9]' /sys/fs/cgroup/*/*/dynamo-worker@w1.service/memory.events")
    assert machine.run(show_pid) == worker_pid


def reboot_as_on_the_page(machine: VirtualMachine) -> None:
    *preparations, reboot = page_commands("systemctl reboot")
    for line in preparations:
        wait_for(machine, line)  # under emulation, `health` may briefly report a slow disk
    machine.reboot(reboot)
    journal = machine.run("journalctl --boot -1 --output cat --unit 'dynamo-*'")
    for unit in UNITS.split():
        assert f"{unit}.service: Deactivated successfully" in journal

    # The address arrives late, as it can with DHCP, so systemd must start the node again.
    wait_for(machine, 'journalctl --boot --unit dynamo-node@n1 | grep "can\'t listen"')
    add_address(machine)
    wait_for_cluster(machine)
    for line in page_commands("restart --check"):
        machine.run(line)


def tear_the_end_of_the_log(machine: VirtualMachine) -> None:
    """Pause the node, and leave a half-written record, as ext4 seldom does by itself."""
    machine.run("systemctl kill --signal STOP dynamo-node@n1")
    machine.run("log=$(ls /var/lib/dynamo/n1/*.log | tail -n 1)")
    machine.run('echo "the start of a write" >> $log && truncate --size +4096 $log && sync $log')


def cut_power_during_a_job(machine: VirtualMachine) -> None:
    machine.run("mapreduce new_job waiting waiting.py --input /uploads -o /out/user --reducers 0")
    machine.run("mapreduce run_job waiting")
    wait_for(machine, "test -e /home/mapreduce/task-started")
    machine.run("dynamo put shape round")
    tear_the_end_of_the_log(machine)
    machine.cut_power()
    machine.power_on()
    machine.wait_for_shell()
    add_address(machine)
    machine.run("touch /run/task-may-finish && export DYNAMO_CONFIG=/etc/dynamo/cluster.ini")
    wait_for_cluster(machine)


@pytest.mark.long
def test_services_keep_data_and_jobs_through_a_reboot_and_a_power_failure(machine) -> None:
    start_services(machine)
    machine.run("dynamo put colour green")
    machine.run("mapreduce submit examples/wordcount.py book.txt -o /out/counts")
    assert machine.run("stat --format '%U %a' /var/lib/dynamo/n1") == "dynamo 700"
    check_worker_outlives_a_task_that_runs_out_of_memory(machine)

    reboot_as_on_the_page(machine)
    assert machine.run("dynamo get colour") == "green"
    assert machine.run("mapreduce output wordcount") == COUNTS

    # The servers' accounts must be able to read the new key file, which root writes.
    machine.run("mapreduce keys rotate --now")
    cut_power_during_a_job(machine)
    assert machine.run("dynamo get shape") == "round"
    machine.run("journalctl --boot --unit dynamo-node@n1 | grep 'dropped damaged records'")
    machine.run("mapreduce status waiting --wait")
    assert machine.run("mapreduce output waiting") == "account\tmapreduce"


def start_three_nodes(machine: VirtualMachine) -> None:
    machine.wait_for_shell()
    machine.run("export PATH=/opt/dynamo/bin:$PATH DYNAMO_CONFIG=/root/three.ini")
    machine.run("for name in n1 n2 n3; do dynamo serve $name > $name.txt 2>&1 & done")


@pytest.mark.long
def test_store_serves_after_a_power_failure_has_torn_the_logs_of_all_nodes(machine) -> None:
    start_three_nodes(machine)
    wait_for(machine, "dynamo put shape round --w 3")
    machine.run("kill -STOP $(jobs -p)")
    tear = 'echo "the start of a write" >> $log && truncate --size +4096 $log && sync $log'
    machine.run(f"for log in $(find /root/var -name '0*.log'); do {tear}; done")
    machine.cut_power()
    machine.power_on()
    start_three_nodes(machine)
    wait_for(machine, "dynamo get shape --r 3 | grep round")
    assert machine.run("grep -l 'dropped damaged records' n?.txt") == "n1.txt\nn2.txt\nn3.txt"
