"""Gives each of the functions that take turns in one task its own stream of random numbers.

All functions draw from the same generator objects, such as the module `random`. To give each
function its own numbers, the generators' states have to be swapped around every call, which is
slow. So a function's first calls are probed: they run on the function's own states, and show
whether it draws.

- The first function that draws from a generator leaves its state there, and needs no more swaps.
- For a further function that draws from that generator, the state is swapped around every call.
- A function whose code names a generator is treated as drawing from it, as it may draw later.
- Any other function has no effect on the generators. If a library draws for it later, it shares
  the numbers of the task, or of another function.
"""

import functools
import pickle
from collections.abc import Callable, Container, Iterator
from typing import Any

from mapreduce.engine.usercode.isolation.randomness import Randomness, Seeds, set_state, state_of

PROBED_CALLS = 4
PROBED_YIELDS = 25
"""If the function yields its results, the probes cover at most this many of them."""
_END = object()


class NumberStream:
    """The random numbers of one function, which depend only on the task's seed and on `name`.

    `program_seeds` replaces the numbers that the task's seed takes from the program.
    All streams of a task share `occupied`, the ids of the generators that contain a stream's state.
    `named` contains the generators that the function's code names.
    """

    def __init__(
        self,
        seeds: Randomness,
        name: str,
        program_seeds: Seeds,
        occupied: set[int],
        named: Container[Any],
    ) -> None:
        self._seeds = seeds
        self._renamed = functools.partial(seeds.renamed, name, program_seeds)
        self._occupied = occupied
        self._named = named
        self._calls_left = PROBED_CALLS
        self._yields_left = PROBED_YIELDS
        self._first_states: list[Any] = []
        self._used: list[tuple[Any, bytes]] = []
        """The generators that the function draws from, each with its pickled first state."""
        self._swapped: list[tuple[Any, Any]] = []
        """The generators that another stream occupies, each with the state that is not in use."""
        seeds.swapped_out.append(self._swapped)

    @property
    def is_needed(self) -> bool:
        """False once the function may be called directly instead of through `call`."""
        return bool(self._calls_left or self._swapped)

    def has_drawn(self, shared: Container[Any]) -> bool:
        """Return whether the stream has left its first states. Call this between calls.

        Functions without a stream may draw from the `shared` generators, so the states in those
        generators are ignored.
        """
        swapped_out = {id(generator): state for generator, state in self._swapped}
        return any(
            pickle.dumps(swapped_out.get(id(generator)) or state_of(generator)) != first_state
            for generator, first_state in self._used
            if id(generator) in swapped_out or generator not in shared
        )

    def call(self, function: Callable[..., Any], *arguments: Any) -> Any:
        """Call a function, which draws its numbers from this stream."""
        if not self._calls_left:
            return self._swapping(function, *arguments)
        result = self._probe(function, *arguments)
        # A failed call does not count, or retries would change the numbers.
        self._calls_left = max(0, self._calls_left - 1)
        return result

    def read(self, results: Iterator[Any]) -> Iterator[Any]:
        """Yield the results of a generator function, which draws only while they are read."""
        while self._yields_left or self._swapped:
            resume = self._probe if self._yields_left else self._swapping
            if (result := resume(next, results, _END)) is _END:
                return
            self._yields_left = max(0, self._yields_left - 1)
            yield result
        yield from results

    def _swapping(self, function: Callable[..., Any], *arguments: Any) -> Any:
        self._swap()
        try:
            return function(*arguments)
        finally:
            self._swap()

    def _swap(self) -> None:
        for index, (generator, state) in enumerate(self._swapped):
            self._swapped[index] = generator, state_of(generator)
            set_state(generator, state)

    def _probe(self, function: Callable[..., Any], *arguments: Any) -> Any:
        outer_states = list(map(state_of, self._seeds.generators()))
        for generator, state in self._with_first_states():
            set_state(generator, state)
        try:
            with self._renamed():  # in case the function imports numpy
                return function(*arguments)
        finally:
            self._end_probe(outer_states)

    def _end_probe(self, outer_states: list[Any]) -> None:
        """Restore the states from before a probed call, except in the generators it occupies."""
        generators = self._with_first_states()
        if len(generators) > len(outer_states):  # the function has imported numpy
            outer_states.append(self._seeds.seeded_states()[-1])
        for (generator, first_state), outer_state in zip(generators, outer_states):
            state = state_of(generator)
            unused_state = pickle.dumps(first_state)
            if generator in self._named or pickle.dumps(state) != unused_state:
                self._used.append((generator, unused_state))
                self._calls_left = self._yields_left = 0
                if id(generator) not in self._occupied:
                    self._occupied.add(id(generator))
                    continue
                self._swapped.append((generator, state))
            set_state(generator, outer_state)

    def _with_first_states(self) -> list[tuple[Any, Any]]:
        """Return the task's generators, each with the state at which this stream begins."""
        generators = self._seeds.generators()
        if len(generators) != len(self._first_states):
            with self._renamed():
                self._first_states = self._seeds.seeded_states()
        return list(zip(generators, self._first_states, strict=True))
