"""Send requests to the cluster in the current folder, and check every reply.

An earlier release runs this program. The program creates the file `busy` after one round of each
kind of request, and stops when the file `enough` exists. Finally it reads back every acknowledged
write, and prints its version and the numbers of rounds as JSON.
"""

import itertools
import json
import random
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import boto3
from botocore.config import Config

import dynamo
from dynamo.config import load
from dynamo.net.client import Client

MAX_ROUNDS = 5000
PAUSE_S = 0.1


def value_of(round):
    """Return a round's value. Every tenth value is large enough to be stored in its own file."""
    return random.Random(round).randbytes(100 if round % 10 else 300_000)


class Puts:
    def __init__(self, store):
        self.store = store

    def write(self, round):
        self.store.put(f"key-{round}", value_of(round))

    def check(self, round):
        assert self.store.get(f"key-{round}").values == (value_of(round),)


class CompareAndSets(Puts):
    def write(self, round):
        current = self.store.get_current("counter")
        assert int(current.value or 0) == round
        self.store.compare_and_set("counter", current.version, b"%d" % (round + 1))

    def check(self, round):
        assert int(self.store.get_current("counter").value) > round


class Objects:
    """S3 requests. Unlike the other requests, these are retried while the gateway restarts."""

    def __init__(self, url, access_key, secret):
        config = Config(retries={"mode": "standard", "max_attempts": 20}, proxies={})
        session = boto3.Session(access_key, secret, region_name="us-east-1")
        self.s3 = session.client("s3", endpoint_url=url, config=config)
        self.s3.create_bucket(Bucket="load")

    def write(self, round):
        self.s3.put_object(Bucket="load", Key=str(round), Body=value_of(round))

    def check(self, round):
        assert self.s3.get_object(Bucket="load", Key=str(round))["Body"].read() == value_of(round)


def repeat(requests):
    for round in itertools.count(1):
        is_last = Path("enough").exists() or round == MAX_ROUNDS
        requests.write(round)
        requests.check(round // 2)
        if is_last:
            break
        time.sleep(PAUSE_S)
    for earlier in range(round + 1):
        requests.check(earlier)
    return round + 1


if __name__ == "__main__":
    config = load(Path("cluster.ini"))
    with Client(config.node_addresses.values(), key="ann.key", timeout_s=120) as store:
        kinds = Puts(store), CompareAndSets(store), Objects(config.gateways[0].url, *sys.argv[1:])
        for requests in kinds:
            requests.write(0)
        Path("busy").touch()
        with ThreadPoolExecutor() as threads:
            print(json.dumps([dynamo.__version__, *threads.map(repeat, kinds)]))
