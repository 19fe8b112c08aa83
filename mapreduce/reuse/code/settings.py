"""The settings of a process that change what the same code computes."""

import decimal
import locale
import os
import sys
import time

from mapreduce.reuse.code.reach import Reach

_CATEGORIES = (locale.LC_COLLATE, locale.LC_MONETARY, locale.LC_NUMERIC, locale.LC_TIME)


def ingredients(reach: Reach, *, has_executables: bool) -> dict[str, str]:
    """The settings of this process, for tasks that run the reached code."""
    context = decimal.getcontext()
    locales = [locale.getencoding(), *map(locale.setlocale, _CATEGORIES)]
    if has_executables:  # the order of `sort` depends on these
        variables = sorted(os.environ.items())
        locales += (
            f"{name}={text}" for name, text in variables if name.startswith(("LANG", "LC_"))
        )
    return {
        "the time zone": f"{time.tzname} {time.timezone} {os.environ.get('TZ', '')}",
        "the locale": " ".join(locales),
        "the context of decimal": f"{context.prec} {context.rounding}",
        "the seed of hash()": _hash_seed(reach),
    }


def _hash_seed(reach: Reach) -> str:
    """Task processes all have one seed. With the runner "inline" each program has its own, which
    counts if the code calls `hash`: a key must not go to two partitions."""
    if reach.names_in_functions & {"hash", "__hash__"}:
        return str(hash("seed"))
    return "any" if sys.flags.hash_randomization else "that of task processes"
