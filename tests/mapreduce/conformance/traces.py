"""A job whose tasks change all that they can reach, and tell what they have found before.

It is run as a source file, and its classes are from a running program.
"""

import collections
import decimal
import functools
import itertools
import locale
import logging
import os
import random
import signal
import socket
import sys
import warnings
from dataclasses import dataclass, field

from mapreduce import Job, Mapper, Reducer

number = 0
table = {"a": [1, 2], "b": {3}}
same_table = table
numbers = itertools.count()
letters = iter("abcdefghijklmnop")
own_random = random.Random(7)
words = collections.deque("ab")
add = set().add


@dataclass
class Point:
    x: int = 0
    seen: list = field(default_factory=list)


class Slots:
    __slots__ = ("n",)

    def __init__(self):
        self.n = 0


point = Point()
slots = Slots()


def bump(mapping, key="n"):
    """How often it has been called with this mapping."""
    mapping[key] = mapping.get(key, 0) + 1
    return mapping[key]


def global_that_is_bound_again(mapper):
    global number
    number += 1
    return number


def new_global(mapper):
    global made
    found = "made" in globals()
    made = 1
    return found


def global_dict(mapper):
    table["a"].append(3)
    table["c"] = 4
    return repr(table), same_table is table


def nested_set(mapper):
    table["b"].add(5)
    return len(table["b"])


def global_deque(mapper):
    words.append("c")
    return len(words)


def bound_method_of_a_set(mapper):
    add(len(add.__self__))
    return len(add.__self__)


def default_argument(mapper, seen=[]):  # noqa: B006 - that is what is tried
    seen.append(1)
    return len(seen)


def keyword_default(mapper, *, seen={}):  # noqa: B006
    return bump(seen)


def function_attribute(mapper):
    return bump(vars(function_attribute))


def _counter():
    count = 0
    seen = []

    def counter(mapper):
        nonlocal count
        count += 1
        seen.append(1)
        return count, len(seen)

    return counter


closure = _counter()


def count_of_itertools(mapper):
    return next(numbers)


def iterator(mapper):
    return next(letters)


def generator_of_random_numbers(mapper):
    return own_random.random()


def object_of_an_own_class(mapper):
    point.x += 1
    point.seen.append(1)
    return point.x, len(point.seen)


def object_with_slots(mapper):
    slots.n += 1
    return slots.n


@functools.cache
def _cached():
    return []


def cache(mapper):
    _cached().append(1)
    return len(_cached())


def class_attribute(mapper):
    Traces.number += 1
    return Traces.number


def counter_on_the_class(mapper):
    mapper.counts["a"] += 1
    return mapper.counts["a"]


def new_class_attribute(mapper):
    found = hasattr(Traces, "made")
    Traces.made = True
    return found


def replaced_method(mapper):
    found = mapper.method()
    Traces.method = lambda self: "another"
    return found


def class_method(mapper):
    return mapper.bumped()


def base_of_the_class(mapper):
    Base.seen.append(1)
    return len(Base.seen)


def folder(mapper):
    found = os.getcwd()  # noqa: PTH109
    os.chdir("/")
    return found != "/"


def environment(mapper):
    found = "TRACE" in os.environ, os.environ.pop("HOME", None) is None
    os.environ["TRACE"] = "1"
    return found


def umask(mapper):
    return os.umask(0o111) == 0o111


def signal_handler(mapper):
    before = signal.signal(signal.SIGUSR1, lambda *_: None)
    return before is signal.SIG_DFL


def timer(mapper):
    left_s, _ = signal.setitimer(signal.ITIMER_REAL, 10_000)
    return left_s > 5_000


def profiler(mapper):
    signal.signal(signal.SIGPROF, lambda *_: None)
    return signal.setitimer(signal.ITIMER_PROF, 1000)


def number_format(mapper):
    decimal.getcontext().prec += 1
    return decimal.getcontext().prec


def language(mapper):
    before = locale.setlocale(locale.LC_ALL)
    locale.setlocale(locale.LC_ALL, "C")
    return before == "C"


def paths_of_modules(mapper):
    sys.path.append("/trace")
    return sys.path.count("/trace")


def arguments(mapper):
    sys.argv.append("trace")
    return sys.argv.count("trace")


def random_number(mapper):
    """Only random numbers are others in each task."""
    return random.random()


def standard_output(mapper):
    found = isinstance(sys.stdout, collections.UserString)
    sys.stdout = collections.UserString("")
    return found


def warnings_filters(mapper):
    warnings.filterwarnings("ignore", "trace")
    return sum(1 for one in warnings.filters if "trace" in str(one))


def depth(mapper):
    found = sys.getrecursionlimit()
    sys.setrecursionlimit(found + 7)
    return found == 3007


def patience(mapper):
    found = socket.getdefaulttimeout()
    socket.setdefaulttimeout(7)
    return found


def log_handlers(mapper):
    log = logging.getLogger("trace")
    log.addHandler(logging.StreamHandler())
    return len(log.handlers)


TRACES = [
    value
    for name, value in list(globals().items())
    if callable(value)
    and getattr(value, "__module__", None) == __name__
    and not isinstance(value, type)
    and not name.startswith("_")
    and name != "bump"
]


class Base(Mapper):
    seen = []  # noqa: RUF012


class Traces(Base):
    number = 0
    counts = collections.Counter()  # noqa: RUF012

    def method(self):
        return "its own"

    @classmethod
    def bumped(cls, seen=[]):  # noqa: B006
        seen.append(1)
        return len(seen)

    def map_all(self, records):
        for _ in records:
            pass
        for trace in TRACES:
            yield trace.__name__, trace(self)


class Kinds(Reducer):
    def reduce(self, key, values):
        found = [*map(repr, values)]
        yield key, (len(found), sorted(set(found)))


MyMapper, MyReducer = Traces, Kinds
job = Job("traces", mapper=Traces, reducer=Kinds, split_bytes=10)

TASKS = 4
TEXT = b"aaaaaaaaa\n" * TASKS
"""As many splits of the job."""
RANDOM = ["0.18231669269674677", "0.25626274715208586", "0.31227796289964205", "0.9244807015178612"]
"""What `random_number` gives in the tasks of the job file, wherever they run."""
RANDOM_OF_PROGRAM = [
    "0.12848050641510678",
    "0.563415193293634",
    "0.6189289711478577",
    "0.7091495174028004",
]
"""The same for the job of a program that has set the seed 0."""


def check_job(*inputs, **options):
    """Run the job from this program, and `check` its result."""
    random.seed(0)
    check(job.run(*inputs, **options), RANDOM_OF_PROGRAM)


def check(found, numbers=RANDOM):
    """Raise if a task has found what another has left. `found` is what the job gives."""
    found = dict(found)
    assert found.pop("random_number") == (TASKS, numbers)
    assert len(found.pop("generator_of_random_numbers")[1]) == TASKS
    assert len(found) == len(TRACES) - 2 > 30
    assert {key: (count, len(kinds)) for key, (count, kinds) in found.items()} == dict.fromkeys(
        found, (TASKS, 1)
    ), found
