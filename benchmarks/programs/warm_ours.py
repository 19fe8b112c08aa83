"""Times trivial actions with one of our runners. See `benchmarks.local_jobs.actions`."""

import json
import sys

from benchmarks.baselines.warm import NUMBERS, PROCESSES, WARM, timed
from mapreduce import Dataset


def main(runner: str, what: str, number: str) -> None:
    def action() -> None:
        numbers = Dataset.range(NUMBERS, per_task=1).map(lambda number: number + 1)
        assert len(numbers.collect(runner=runner, processes=PROCESSES)) == NUMBERS

    print(json.dumps(timed(action, int(number) + WARM)[WARM:]))


if __name__ == "__main__":
    main(*sys.argv[1:])
