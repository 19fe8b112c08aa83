"""Runs concurrent updates and reads of a table, and checks their history for consistency.

The table is partitioned by day, and each "week" has two days. Each append or reload writes one row
to both days of a week. Only week 1 is reloaded.
"""

import itertools
import json
import os
import random
import signal
import sys
import time
import traceback
from collections import Counter
from typing import NamedTuple

from mapreduce import Dataset
from mapreduce.errors import JobError, JobFailed

KINDS = ["append", "append", "reload", "compact", "read"]
CONFLICT_MESSAGES = ("would undo that", "is publishing", "changed while", "changed or removed")


class Call(NamedTuple):
    kind: str
    week: int
    name: str
    began_at: float
    ended_at: float
    outcome: object
    """The rows that a read returned, or else "done", "refused" or "killed"."""


def perform(table, kind, week, name, **where):
    days = [2 * week, 2 * week + 1]
    how = {"format": "jsonlines", "partition_by": "day", **where}
    try:
        if kind == "read":
            return Dataset.read(table).collect(**where)
        if kind == "rewrite":
            Dataset.read(table).write(table, overwrite=True, **how)
        elif kind == "compact":
            rows = Dataset.read(table, partitions={"day": days})
            rows.write(table, overwrite="partitions", **how)
        else:
            how |= {"append": True} if kind == "append" else {"overwrite": "partitions"}
            rows = Dataset.from_items([{"day": day, "load": name} for day in days], per_task=2)
            rows.write(table, **how)
    except (JobError, JobFailed) as error:
        if kind in ("append", "reload") or not any(
            words in str(error) for words in CONFLICT_MESSAGES
        ):
            raise
        return "refused"
    return "done"


def call(run, kind, week, name):
    began_at = time.time()
    outcome = run(kind, week, name)
    return Call(kind, week, name, began_at, time.time(), outcome)


def actor(run, seed, kinds):
    """Run the table operations in `kinds` in a random order, and return their records."""
    chance = random.Random(seed)
    return [
        call(run, kind, 1 if kind == "reload" else chance.randrange(2), f"{seed}-{number}")
        for number, kind in enumerate(chance.sample(kinds, len(kinds)))
    ]


def check(history):
    loads = {one.name: one for one in history if one.kind in ("append", "reload")}
    for reader in (one for one in history if isinstance(one.outcome, list)):
        seen = [loads[name] for name in {row["load"] for row in reader.outcome}]
        whole = [(one.name, 2 * one.week + day) for one in seen for day in (0, 1)]
        assert Counter((row["load"], row["day"]) for row in reader.outcome) == Counter(whole)
        [reload] = [one for one in seen if one.kind == "reload"]
        for load in loads.values():
            if load.week == 1 and load.ended_at < reload.began_at:
                assert load not in seen, f"{load} has outlived {reload}"
            elif load.outcome == "done" and load.ended_at < reader.began_at:
                may_be_replaced = load.week == 1 and load.began_at < reload.ended_at
                assert load in seen or may_be_replaced, f"{load} is lost for {reader}"


def _perform_with_kills(table, kind, week, name):
    """Run a table operation in a fork, killing about a third of commits at a rename or delete."""
    reading, writing = os.pipe()
    if not (child := os.fork()):
        left = itertools.count(random.Random(name).randrange(36), -1)

        def die(event, arguments):
            changes = event in ("os.rename", "os.remove") and table in str(arguments[0])
            if changes and next(left) == 0:
                os.kill(os.getpid(), signal.SIGKILL)

        sys.addaudithook(die)
        try:
            outcome = perform(table, kind, week, name, runner="inline")
            os.write(writing, json.dumps(outcome).encode())
        except BaseException:
            traceback.print_exc()
            os._exit(1)
        os._exit(0)
    os.close(writing)
    with os.fdopen(reading) as pipe:
        said = pipe.read()
    is_killed = os.WIFSIGNALED(os.waitpid(child, 0)[1])
    return "killed" if is_killed else json.loads(said)


if __name__ == "__main__":
    _, folder, own_seed, *own_kinds = sys.argv
    perform(folder, "read", 0, "", runner="inline")  # imports all modules before forking
    print(json.dumps(actor(lambda *one: _perform_with_kills(folder, *one), own_seed, own_kinds)))
