"""Masters whose host names resolve slowly, not at all, or to another master's address."""

from contextlib import closing

import pytest

from dynamo.errors import Unreachable
from mapreduce.cluster.connection import Connection
from mapreduce.cluster.launch.ports import free_ports
from tests.support.resolver import resolver as resolver
from tests.support.waiting import wait_until


def with_host_names(three, resolver, *hosts):
    """Give the masters host names with separate IP addresses and one port, like containers."""
    [port] = free_ports(1)
    for number, host in enumerate(hosts, 1):
        resolver.ips[host] = f"127.0.0.{number}"
        three.addresses[f"m{number}"] = f"{host}:{port}"
        three.listen[f"m{number}"] = f"127.0.0.{number}:{port}"
    return three


@pytest.mark.parametrize("addresses", [["a.test:1"], ["a.test:1", "b.test:1"]])
def test_client_error_names_the_host_that_cannot_be_resolved(addresses, resolver):
    with (
        closing(Connection(addresses)) as master,
        pytest.raises(Unreachable, match=r"a\.test can't be resolved"),
    ):
        master.jobs()


@pytest.mark.slow
def test_leader_is_elected_while_the_dns_lookup_of_one_master_hangs(masters, resolver):
    three = with_host_names(masters(3), resolver, "a.test", "b.test", "slow.test")
    three.start("m1", "m2")
    three.leader()
    assert resolver.asked["slow.test"] == 1
    resolver.may_answer.set()
    three.start("m3")
    three.leader()


@pytest.mark.slow
def test_masters_ignore_misdirected_messages_and_reconnect_when_dns_is_fixed(masters, resolver):
    three = with_host_names(masters(3), resolver, "a.test", "b.test", "c.test")
    right = dict(resolver.ips)
    resolver.ips |= {"a.test": right["b.test"], "b.test": right["a.test"]}
    three.start()

    def unheard():
        return [(names := one.unheard) and sorted(names) for one in three.alive.values()]

    wait_until(lambda: unheard() == [["m2", "m3"], ["m1", "m3"], []], "that only m3 hears")
    assert not any(one.leader_info.term for one in three.alive.values())
    resolver.ips = right
    wait_until(lambda: unheard() == [[], [], []], "that all hear each other")
    three.leader()
