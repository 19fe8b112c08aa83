"""Runs a server with long timeouts, so that it does not mistake a busy machine for a failure.

    python -m tests.support.serve_patiently MODULE ARGUMENTS...    # for `python -m MODULE ...`

Only silent servers are detected later. A server that exits is still noticed immediately, because
its connections close.
"""

import runpy
import sys

import msgspec

from dynamo.net.client import dropping
from dynamo.net.transport import link
from dynamo.protocol.cluster import disk_watch
from mapreduce.cluster.master import server as master
from mapreduce.cluster.worker import server as worker
from mapreduce.engine.scheduling.policy import Policy

PATIENCE_S = 60.0


def patient(policy: Policy) -> Policy:
    """Return a policy that tolerates more missed heartbeats and delays backup attempts."""
    strikes = round(policy.strikes * PATIENCE_S / policy.worker_timeout_s)
    times = ("worker_timeout_s", "order_timeout_s", "backup_after_s")
    return msgspec.structs.replace(policy, strikes=strikes, **dict.fromkeys(times, PATIENCE_S))


def main(module: str) -> None:
    def serve_master(me, masters, store, ready, policy, **options):
        serve(me, masters, store, ready, patient(policy), **options)

    serve, master.serve = master.serve, serve_master
    link.SILENCE_S = link.MEMBER_SILENCE_S = worker.ANSWER_TIMEOUT_S = PATIENCE_S
    disk_watch.OVERDUE_S = dropping.SILENCE_S = PATIENCE_S
    sys.modules.pop(module, None)
    runpy.run_module(module, run_name="__main__", alter_sys=True)


if __name__ == "__main__":
    main(sys.argv.pop(1))
