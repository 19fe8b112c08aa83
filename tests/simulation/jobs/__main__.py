"""`python -m tests.simulation.jobs` prints the events of one seed, or checks many seeds."""

import argparse
import os
import sys
import time
from collections.abc import Sequence

from dynamo.simulation.run import verdicts
from tests.simulation.jobs.plan import TROUBLE, Plan
from tests.simulation.jobs.reuse.plan import drawn
from tests.simulation.jobs.reuse.world import ReuseWorld
from tests.simulation.jobs.reuse.world import simulate_seed as simulate_reuse
from tests.simulation.jobs.world import Run, World, command, simulate_seed

MAX_FAILED_SEEDS = 10
"""The command stops after this many failed seeds."""


def main(arguments: Sequence[str] | None = None) -> int:
    """Return 0 if no seed breaks a rule, otherwise 1."""
    options = _parser().parse_args(arguments)
    if options.seeds == 1:
        world = ReuseWorld if options.reuse else World
        return _print_seed(world((drawn if options.reuse else Plan.drawn)(options.seed), log=print))
    simulate = simulate_reuse if options.reuse else simulate_seed
    began, bad = time.monotonic(), []
    seeds = range(options.seed, options.seed + options.seeds)
    for seed, is_bad in verdicts(seeds, options.processes, simulate):
        if is_bad:
            bad.append(seed)
            again = f"--reuse --seed {seed}" if options.reuse else command(seed)
            print(f"seed {seed} failed; for its events: {again}", flush=True)
        if len(bad) == MAX_FAILED_SEEDS:
            break
    print(f"{len(seeds):,} seeds, {len(bad)} failed, {time.monotonic() - began:.1f} s")
    return 1 if bad else 0


def _print_seed(world: World) -> int:
    """Run one seed, and print its events and rule violations."""
    print(world.plan)
    run = Run.of(world)
    for violation in run.violations:
        print(f"VIOLATION {violation}")
    print(f"{len(world.records)} jobs, {world.now:.0f} s, {dict(sorted(world.counted.items()))}")
    return 1 if run.violations else 0


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        prog="python -m tests.simulation.jobs",
        description="Run jobs in a virtual cluster that is derived from a seed, and "
        "compare the results with a sequential run.",
        epilog="\n".join(["trouble, some of it in each seed:", *map(_line, TROUBLE.items())]),
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("--seed", type=int, default=1, help="the seed, or the first of several")
    parser.add_argument("--seeds", type=int, default=1, help="number of successive seeds")
    parser.add_argument("--reuse", action="store_true", help="jobs that reuse each other's work")
    parser.add_argument(
        "--processes", type=int, default=os.cpu_count() or 1, help="default: one per core"
    )
    return parser


def _line(kind: tuple[str, str]) -> str:
    return f"  {kind[0]:<12}{kind[1]}"


if __name__ == "__main__":
    sys.exit(main())
