"""Measures sorts of 200 MB and of 2 GB, which far exceeds a task's 256 MiB of memory."""

import statistics

from benchmarks.data import tables
from benchmarks.support.contest import (
    PROCESSES,
    Aim,
    Contestant,
    ours,
    pipeline,
    run_contest,
    same_bytes,
)

RECORDS = 20_000_000
UNIX = Contestant("GNU sort", pipeline(f'sort -S 512M --parallel={PROCESSES} "$2" > "$1/part-0"'))
OURS = Contestant("`local` runner, total order", ours("sort"))
GROWTH_AIM = 11


def main() -> None:
    seconds = []
    for count, aims in ((RECORDS // 10, []), (RECORDS, [Aim(OURS.name, UNIX.name, 1.3)])):
        print(f"\n{count * tables.RECORD_BYTES / 1e6:,.0f} MB:\n")
        results = run_contest((UNIX, OURS), [tables.records(count)], aims, same_bytes)
        seconds.append(statistics.median(each.seconds for each in results[OURS]))
    growth = seconds[1] / seconds[0]
    print(f"ten times the data: {growth:.1f} times the time (aim: at most {GROWTH_AIM})")


if __name__ == "__main__":
    main()
