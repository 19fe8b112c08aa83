"""Lets the random numbers of tasks follow the generators of their program.

A job takes a generator's next number as a seed, without drawing that number. If a task then draws
from the generator, the program *advances* it, so that the next job receives another seed.

A generator object reaches tasks as a copy, which seeds itself with its own next number. That number
also identifies the object in `Seeds`, as a module's name identifies `random` and `numpy.random`.
"""

import os
import threading
import weakref
from collections.abc import Collection, Iterable
from dataclasses import dataclass
from typing import Any

from mapreduce.engine.usercode.isolation import randomness
from mapreduce.engine.usercode.isolation.codestate import CodeState
from mapreduce.engine.usercode.isolation.named_generators import NamedGenerators
from mapreduce.engine.usercode.isolation.randomness import Seeds, peek
from mapreduce.engine.usercode.shipping.loading import Program


@dataclass(eq=False)
class _Advances:
    """Consecutive advances of a generator object, between which the program did not use it."""

    generator: Any
    numbers: list[int]
    """The generator's next number before the first advance, and after each advance."""


_latest: weakref.WeakValueDictionary[int, _Advances] = weakref.WeakValueDictionary()
"""The latest advances of each generator object, by the generator's id."""
_running: weakref.WeakKeyDictionary[threading.Thread, Seeds] = weakref.WeakKeyDictionary()
"""The seeds of the job that each thread is running."""
_lock = threading.Lock()


def current() -> Seeds:
    """Return the seeds of the global generators. If numpy's isn't loaded, its seed is random.

    The jobs of other threads have not advanced the generators yet, so their seeds are avoided.
    """
    seeds = {randomness.NUMPY: int.from_bytes(os.urandom(8))}
    seeds |= {module.__name__: peek(module) for module in randomness.modules()}
    with _lock:
        _running.pop(threading.current_thread(), None)
        others = [taken for thread, taken in _running.items() if thread.is_alive()]
        for name in seeds:
            while any(seeds[name] == other[name] for other in others):
                seeds[name] += 1
        _running[threading.current_thread()] = seeds
    return seeds


class FirstSeeds:
    """The seeds of an operation's first action, which its later actions repeat."""

    def __init__(self, seeds: Seeds | None = None) -> None:
        self.seeds = seeds or {}
        self.first_numbers: dict[_Advances, int] = {}
        """Each generator object's next number at the first action that drew from it."""

    def __reduce__(self) -> tuple[Any, ...]:
        return FirstSeeds, (self.seeds,)

    def update(self, seeds: Seeds) -> Seeds:
        """Return the seeds for an action. The argument is used only in the first action."""
        first = self.seeds or seeds
        self.seeds = {name: seed for name, seed in first.items() if not name.isdecimal()}
        for advances, number in list(self.first_numbers.items()):
            self.seeds[str(advances.numbers[-1])] = number
        return self.seeds


def combined(of_operations: Iterable[Seeds]) -> Seeds:
    """Digest the seeds of a step's operations. Appending equal seeds does not change the result."""
    digests: Seeds = {}
    previous: Seeds = {}
    for index, seeds in enumerate(of_operations):
        for key in seeds.keys() | previous.keys():
            if seeds.get(key) != previous.get(key):
                digests[key] = hash((digests.get(key, 0), index, seeds.get(key, 0)))
        previous = seeds
    return digests


def advance(program: Program, keys: Collection[str], operations: Collection[FirstSeeds]) -> None:
    """Advance the generators with these keys in `Seeds`, after a job with these operations."""
    for module in randomness.modules():
        if module.__name__ in keys:
            randomness.draw(module)
    objects = CodeState(program, kept_bytes=0).generators if any(map(str.isdecimal, keys)) else ()
    for generator in {id(generator): generator for generator in objects}.values():
        if str(before := peek(generator)) in keys:
            advances = _latest.get(id(generator))
            if advances is None or advances.numbers[-1] != before:
                advances = _latest[id(generator)] = _Advances(generator, [before])
            randomness.draw(generator)
            advances.numbers.append(peek(generator))
            for operation in operations:
                operation.first_numbers.setdefault(advances, before)
    with _lock:
        _running.pop(threading.current_thread(), None)


def is_unused_since(generator: Any, number: int) -> bool:
    """Return whether only jobs have advanced a generator object since `number` was its next."""
    now = peek(generator)
    advances = _latest.get(id(generator))
    numbers = advances.numbers if advances and advances.numbers[-1] == now else [now]
    return number in numbers


def named_by(program: Program) -> list[str]:
    """Return the keys of the generators that a job's code names, and so may draw from."""
    state = CodeState(program, kept_bytes=0)
    named = list(map(NamedGenerators, state.functions))
    modules = (module for module in randomness.modules() if any(module in n for n in named))
    return [module.__name__ for module in modules] + [str(peek(g)) for g in state.generators]
