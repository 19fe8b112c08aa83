#!/bin/bash
# Starts Slurm with the hosts login and h1 to h4. This script is the first process of new namespaces
# (see conftest.py), and changes nothing outside them and the test's folder.
#
# All hosts have the folder `shared` as /run/shared, and each has a /var/tmp of its own.
set -eu
mount -t tmpfs -o mode=755 run /run
mount -t tmpfs -o ro hidden /sys/fs/cgroup # without cgroups, Slurm enforces no limits
mkdir /run/{shared,munge,slurm}
mount --bind shared /run/shared

# replace FILE: mount the text from stdin over /etc/FILE.
replace() {
    cat >"/run/$1"
    mount --bind "/run/$1" "/etc/$1"
}
printf '%s\n' root:x:0:0::/:/bin/sh one:x:60001:60001::/:/bin/sh two:x:60002:60002::/:/bin/sh | replace passwd
printf '%s\n' root:x:0: one:x:60001: two:x:60002: | replace group
printf '%s\n' '127.0.0.1 localhost' '10.9.0.9 login' '10.9.0.'{'1 h1','2 h2','3 h3','4 h4'} | replace hosts
printf '%s: files\n' passwd group hosts | replace nsswitch.conf

echo CgroupPlugin=cgroup/v1 >/run/slurm/cgroup.conf # the default looks for systemd
cat >"$SLURM_CONF" <<END
ClusterName=test
SlurmctldHost=login
StateSaveLocation=/run/slurm/state
SlurmdSpoolDir=/run/slurm/%n
SlurmdPidFile=/run/slurm/%n.pid
MailProg=/bin/true
ProctrackType=proctrack/linuxproc
SelectType=select/cons_tres
SelectTypeParameters=CR_CPU_Memory
DefMemPerCPU=1000
MessageTimeout=60
# A requeued job waits for this time.
AuthInfo=cred_expire=20
SchedulerParameters=batch_sched_delay=0,sched_interval=1
SlurmdParameters=config_overrides
NodeName=h[1-4] CPUs=2 RealMemory=4000
PartitionName=main Nodes=ALL Default=YES
END

hostname login
ip link set lo up
ip link add lan up type bridge
ip address add 10.9.0.9/24 dev lan
mungekey --keyfile /run/munge/key
munged --{key-file=/run/munge/key,log-file=/run/munge/log,seed-file=/run/munge/seed}
slurmctld -D 2>slurmctld.log &

for number in 1 2 3 4; do
    host=h$number
    mkdir -m 1777 "tmp-$host"
    ip netns add $host
    ip link add $host up master lan type veth peer name eth0 netns $host
    nsenter --net=/run/netns/$host unshare --uts --mount bash -ec "
        hostname $host
        mount --bind tmp-$host /var/tmp
        ip link set lo up
        ip link set eth0 up
        ip address add 10.9.0.$number/24 dev eth0
        exec slurmd -D 2>$host.log" &
done
touch started
read -r # wait until the test ends; the kernel then kills the namespace's other processes
