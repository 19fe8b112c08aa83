"""The command `python -m dynamo.simulation`, which draws one seed's run or checks many seeds."""

import argparse
import signal
import sys
import time
import traceback
from collections.abc import Callable, Iterable, Sequence

from dynamo.simulation import ladder
from dynamo.simulation.network import Passage
from dynamo.simulation.plan import FAULTS
from dynamo.simulation.run import Run, Verdict, command, simulate, verdicts
from dynamo.system.resources import usable_cpus

PROGRESS_S = 5.0
"""The interval between progress lines when many seeds are run."""


def main(arguments: Sequence[str] | None = None, simulate: Callable[[int], Run] = simulate) -> int:
    """Run the command, and return its exit code: 1 if any seed violates an invariant, else 0."""
    options = _parser().parse_args(arguments)
    if options.seeds == 1:
        run = simulate(options.seed)
        _print_ladder(run, options.key, options.gossip)
        _print_result(run)
        return 1 if run.violations else 0
    seeds = range(options.seed, options.seed + options.seeds)
    return _report_seeds(verdicts(seeds, options.processes, simulate), simulate, seeds, options)


def _parser() -> argparse.ArgumentParser:
    kinds = (f"  {kind:<14}{text}" for kind, text in FAULTS.items())
    parser = argparse.ArgumentParser(
        prog="python -m dynamo.simulation",
        description="Run the store's nodes in a virtual world that is derived from a seed: "
        "messages are lost, networks are partitioned, machines crash, disks fail and clients "
        "conflict. Then check the results of all operations.",
        epilog="\n".join(["kinds of faults, each in some seeds only:", *kinds]),
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("--seed", type=int, default=1, help="the seed, or the first of several")
    parser.add_argument("--seeds", type=_positive, default=1, help="number of successive seeds")
    parser.add_argument("--key", help="show only this key (key1, key2, ...) in the ladder")
    parser.add_argument(
        "--gossip", action="store_true", help="show gossip and tree roots in the ladder too"
    )
    parser.add_argument(
        "--ladder", action="store_true", help="with several seeds: draw a ladder for each failure"
    )
    parser.add_argument(
        "--most", type=_positive, default=10, help="stop after this many failed seeds (10)"
    )
    parser.add_argument(
        "--processes", type=_positive, default=usable_cpus(), help="default: one per core"
    )
    return parser


def _positive(text: str) -> int:
    number = int(text)
    if number < 1:
        raise argparse.ArgumentTypeError(f"at least 1, not {number}")
    return number


def _report_seeds(
    results: Iterable[Verdict],
    simulate: Callable[[int], Run],
    seeds: range,
    options: argparse.Namespace,
) -> int:
    began = time.monotonic()
    failures = 0
    printed_at = began
    for done, (seed, has_failed) in enumerate(results, start=1):
        if has_failed:
            failures += 1
            _show(seed, simulate, options.ladder)
        is_last = done == len(seeds) or failures == options.most
        if is_last or time.monotonic() - printed_at >= PROGRESS_S:
            printed_at = time.monotonic()
            print(f"{done:,} of {len(seeds):,} seeds, {failures} with violations", flush=True)
        if is_last:
            break
    print(f"{time.monotonic() - began:.1f} s")
    return 1 if failures else 0


def _show(seed: int, simulate: Callable[[int], Run], with_ladder: bool) -> None:
    """Run a failed seed again, and print its violations or its exception."""
    try:
        run = simulate(seed)
    except Exception:
        traceback.print_exc(file=sys.stdout)
        return
    if with_ladder:
        _print_ladder(run, run.violations[0].key)
    _print_result(run)


def _print_ladder(run: Run, key: str | None, gossip: bool = False) -> None:
    planned = [*run.plan.client_names, *run.plan.machine_names]
    # Other participants, such as the operator, have a column only if they sent a message.
    senders = (event.envelope.sender for event in run.trace if isinstance(event, Passage))
    participants = list(dict.fromkeys([*planned, *senders]))
    for line in ladder.draw(run.trace, participants, key, gossip=gossip):
        print(line)


def _print_result(run: Run) -> None:
    print(run.summary)
    for violation in run.violations:
        print(f"VIOLATION {violation}")
    if run.violations:
        print(f"repeat with: {command(run.plan.seed)}")


if __name__ == "__main__":
    signal.signal(signal.SIGPIPE, signal.SIG_DFL)  # exit without a traceback when piped to `head`
    sys.exit(main())
