"""Random sequences of edits, failures and evictions. After each, a run with reuse writes the same
as a fresh run, and runs no more than it must.

The job's functions note in a log that they were called, so the count of what ran does not rely on
the summary.
"""

import itertools
import os
import random
from collections.abc import Callable, Hashable, Iterator
from pathlib import Path

from tests.mapreduce.reuse.rows import Failed, Place, Ran

TEXT = """
{comment}
def tokenize(line):
    return [word + "{imported_function}" for word in line.split()]

def framed(text):
    return text + "{neighbour_in_module}"
"""
LATE = 'MARK = "{late_import}"'
COMMON = """
{comment}
import functools, os, pathlib, random
import mapreduce, text

def note(what):
    with open({log!r}, "a") as log:
        print(what, file=log)
    if what == pathlib.Path({outage!r}).read_text():
        raise OSError("outage")

STOP = {{"or", "{constant}"}}
WEIGHTS = {{number: [number * {table}] for number in range(40)}}

def ending(suffix):
    return lambda word: word + suffix

def doubled(function):
    return functools.wraps(function)(lambda word: function(word) + "{decorator}")

class Base:
    def stem(self, word):
        return word + "{base_class}"

class Stemmer(Base):
    def __init__(self, prefix):
        self.prefix = prefix

ended, stemmer = ending("{closure}"), Stemmer("{instance}")

@doubled
def marked(word, mark="{default}"):
    import late
    return stemmer.prefix + stemmer.stem(ended(word)) + mark + late.MARK

class Amount:
    def __init__(self, number):
        self.number = number
    def value(self):
        return self.number + {emitted_class}

def pairs(line):
    if line.startswith("#"):
        note(line[1:])
    words = [marked(word) + os.environ["COLOUR"] for word in text.tokenize(line)]
    words += [word for word in ("{function}", *"0123456789") if word not in STOP]
    return [(word, Amount(WEIGHTS[1][0] + random.randrange(3))) for word in words]

def total(amounts):
    note("first reduce")
    return sum(amount.value() for amount in amounts) + {reducer}

def swapped(word, count):
    note("second step")
    return count + {second_mapper}, word

def listed(words):
    note("last reduce")
    return text.framed(" ".join(sorted(words)))
"""
CLASSES = """
class Words(mapreduce.Mapper):
    def map(self, key, line):
        self.context.count("user's lines", {counter})
        yield self.context.file("side.txt").read_text() + self.context.params["p"], Amount(1)
        yield from pairs(line)

class Total(mapreduce.Reducer):
    def reduce(self, word, amounts):
        self.context.count("user's words")
        yield word, total(amounts)

class Swap(mapreduce.Mapper):
    def map(self, word, count):
        yield swapped(word, count)

class Listed(mapreduce.Reducer):
    def reduce(self, count, words):
        yield count, listed(words)

job = mapreduce.Job("words", steps=[
    mapreduce.Step(mapper=Words, reducer=Total, reducers=1 + {partitions} % 3),
    mapreduce.Step(mapper=Swap, reducer=Listed, reducers=1 + {last_partitions} % 2),
])
"""
PIPELINE = """
job = (
    mapreduce.Dataset.read(format="text")
    .flat_map(pairs)
    .group_by_key(reducers=1 + {partitions} % 3)
    .map_values(total)
    .map(lambda pair: swapped(*pair))
    .group_by_key(reducers=1 + {last_partitions} % 2)
    .map_values(listed)
    .to_job("words", format="text")
)
"""
OF_MAPS = (
    *("function", "constant", "table", "closure", "default", "decorator", "base_class", "instance"),
    *("emitted_class", "imported_function", "late_import", "variable"),
)
OF_CLASSES = ("counter", "side_file", "parameter")
"""Edits of maps that only show in the job with classes."""
LATER = {
    "first reduce": ("reducer",),
    "second step": ("second_mapper", "last_partitions"),
    "last reduce": ("neighbour_in_module", "output_format"),
}
"""A stage after the first maps -> the edits that concern it first."""
VISIBLE = (*OF_MAPS, *OF_CLASSES, *itertools.chain(*LATER.values()))
EDITS = (*VISIBLE, "partitions", "comment", "priority", "time_limit")


class Project:
    """A job with its inputs, and a model of what the cache must have. `evict` removes or damages
    some of the cache."""

    def __init__(
        self, folder: Path, source: str, place: Place, evict: Callable[[random.Random], None]
    ) -> None:
        self._folder, self._source, self._place, self._evict = folder, source, place, evict
        self._log, self._outage, self._books = folder / "log", folder / "outage", folder / "books"
        self._books.mkdir()
        self._outage.write_text("")
        self.edits = dict.fromkeys(EDITS, 1)
        """The present version of each part of the job."""
        self.books: dict[str, int] = {}
        """The same for the input files."""
        self._versions = itertools.count(100)
        self._finished: set[Hashable] = set()
        for name in ("b2", "b4", "b6"):
            self.write_book(name)

    def write_book(self, name: str) -> None:
        """A book that exists keeps its size and its modification time."""
        path, self.books[name] = self._books / name, next(self._versions)
        path.write_text(f"#{name}\nto be or not w{self.books[name]}\n")
        os.utime(path, (1e9, 1e9))

    def remove_book(self, name: str) -> None:
        if len(self.books) > 1:
            (self._books / name).unlink()
            del self.books[name]

    def evict(self, chance: random.Random) -> None:
        self._evict(chance)
        self._finished.clear()

    def check(self) -> Ran:
        """Run with reuse and without, and compare."""
        allowed = self._unfinished()
        reused = self._run("--reuse")
        self._account(allowed, self._called())
        self._finished.add(self._work()["last reduce"])
        fresh = self._run()
        assert (reused.files, user_counters(reused)) == (fresh.files, user_counters(fresh))
        return fresh

    def fail_in(self, work: str) -> None:
        """Run with reuse while the map of a book, or a later stage, raises an error."""
        allowed = self._unfinished()
        self._outage.write_text(work)
        try:
            self._run("--reuse")
        except Failed as error:
            assert "outage" in str(error)
        self._outage.write_text("")
        # In a pipeline the second step begins within the first reduce tasks.
        cut_off = {work, *(LATER if work in LATER and work != "last reduce" else ())}
        self._account(allowed, self._called() - cut_off)

    def _account(self, allowed: set[str], finished: set[str]) -> None:
        assert self._called() <= allowed
        self._finished.update(key for name, key in self._work().items() if name in finished)

    def _called(self) -> set[str]:
        return set(self._log.read_text().splitlines())

    def _work(self) -> dict[str, Hashable]:
        """The map of each book, and each later stage -> all that its result depends on."""
        edits = {**self.edits, "partitions": self.edits["partitions"] % 3}
        code = tuple(edits[name] for name in (*OF_MAPS, *OF_CLASSES, "partitions"))
        work: dict[str, Hashable] = {name: (code, version) for name, version in self.books.items()}
        before: Hashable = frozenset(work.values())
        for stage, names in LATER.items():
            work[stage] = before = before, tuple(edits[name] for name in names)
        if self._source is PIPELINE:
            work["first reduce"] = work["second step"]
        return work

    def _unfinished(self) -> set[str]:
        work = self._work()
        names = {name for name, key in work.items() if key not in self._finished}
        return names if "last reduce" in names else set()

    def _run(self, *flags: str) -> Ran:
        edits = self.edits
        comment = "# A remark.\n\n" * edits["comment"]
        fields = {**edits, "comment": comment, "log": str(self._log), "outage": str(self._outage)}
        files = {"words.py": COMMON + self._source, "text.py": TEXT, "late.py": LATE}
        for name, text in {**files, "side.txt": "{side_file}", "log": ""}.items():
            (self._folder / name).write_text(text.format(**fields))
        options = {
            "--file": self._folder / "side.txt",
            "--set": f"p={edits['parameter']}",
            "--env": f"COLOUR={edits['variable']}",
            "--output-format": ("text", "jsonlines")[edits["output_format"] % 2],
            "--priority": edits["priority"],
            "--time-limit": 600 + edits["time_limit"],
            "--max-attempts": 1,
        }
        words = [str(word) for option in options.items() for word in option]
        flags = "--no-combine-files", *words, *flags
        return self._place.run(self._folder / "words.py", self._books, flags)


def user_counters(ran: Ran) -> dict[str, int]:
    return {name: count for name, count in ran.summary["counters"].items() if "user" in name}


def events(project: Project, chance: random.Random) -> Iterator[Callable[[], object]]:
    def edit() -> None:
        """Few versions, so that edits are often undone."""
        names = chance.choice([OF_MAPS + OF_CLASSES, EDITS[len(OF_MAPS + OF_CLASSES) :]])
        name = chance.choice(names)
        project.edits[name] = 3 - project.edits[name]

    kinds: list[Callable[[], object]] = [
        *[edit] * 5,
        lambda: project.write_book(f"b{chance.randrange(8)}"),
        lambda: project.write_book(chance.choice(sorted(project.books))),
        lambda: project.remove_book(chance.choice(sorted(project.books))),
        lambda: project.fail_in(chance.choice([*sorted(project.books), *LATER])),
        lambda: project.fail_in(chance.choice([*sorted(project.books), *LATER])),
        lambda: project.evict(chance),
    ]
    while True:
        yield chance.choice(kinds)


def follow(project: Project, seed: int, rounds: int) -> None:
    chance = random.Random(seed)
    happening = events(project, chance)
    for _ in range(rounds):
        for event in itertools.islice(happening, chance.randrange(4)):
            event()
        project.check()
