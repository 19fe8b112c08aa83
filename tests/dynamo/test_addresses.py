"""Tests that invalid addresses are rejected before any connection is attempted."""

import pytest

from dynamo import addresses
from dynamo.errors import ConfigError, RequestError
from dynamo.net.client import Client
from mapreduce import Cluster
from mapreduce.cluster.connection import Connection

WRONG = {
    "db1": "'db1' has no port",
    "10.1.2.3": "'10.1.2.3' has no port",
    "": "'' has no port",
    "tcp://127.0.0.1:7401": "begins with a scheme",
    "[::1]": "has no port",
    "[::1::]:7401": "has the invalid IPv6 address '::1::'",
    "[127.0.0.1]:7401": "has the host '[127.0.0.1]'",
    "::1": "an IPv6 address needs brackets",
    "127.0.0.1:0": "has the port '0'",
    "127.0.0.1:65536": "has the port '65536'",
    "127.0.0.1:http": "has the port 'http'",
    "127.0.0.1:7401\n": r"has the port '7401\n'",
    ":7401": "has the host ''",
    "ann@db1:7401": "has the host 'ann@db1'",
    "127.0.0.300:7401": "has the invalid IPv4 address '127.0.0.300'",
    "127.0.0.1:7401,127.0.0.1:7402": "has several colons",
}


@pytest.mark.parametrize("text", WRONG)
def test_invalid_address_is_refused_with_a_reason_and_an_example(text: str) -> None:
    for take in (Client, Connection):
        for given in (text, [text], ["127.0.0.1:7401", text]):
            with pytest.raises(RequestError) as refused:
                take(given)
            assert WRONG[text] in str(refused.value)
            assert "expected host:port" in str(refused.value)
            assert "127.0.0.1:7401" in str(refused.value)


@pytest.mark.parametrize("given", [[], [("127.0.0.1", 7401)], [7401]])
def test_empty_address_list_and_non_string_addresses_are_refused(given: list[object]) -> None:
    with pytest.raises(RequestError, match="expected host:port"):
        Client(given)


def test_check_all_accepts_a_single_address_or_an_iterable() -> None:
    for good in (
        "127.0.0.1:7401",
        "localhost:1",
        "db-1.example.org:65535",
        "store_node:7401",
        "[::1]:1",
    ):
        assert addresses.check_all(good) == (good,)
    assert addresses.check_all(iter(["a:1", "b:2"])) == ("a:1", "b:2")


@pytest.mark.parametrize("given", ["127.0.0.1:7401", ["127.0.0.1:7401"]])
def test_cluster_rejects_an_address_in_place_of_a_config_file(given: object) -> None:
    with pytest.raises(ConfigError, match=r"is not a cluster.ini: name the file that has"):
        Cluster(given)
