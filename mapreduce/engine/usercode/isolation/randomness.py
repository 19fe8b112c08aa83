"""Deterministic seeding of `random` and `numpy.random` for tasks.

Each task gets different numbers, but all its attempts get the same numbers in every runner.
So results can be repeated, and reducers need not start again if a map runs twice.

Each task computes its seed from the job file's name, the job's parameters, the step's number and
the name of the step's mapper. A dataset names its steps itself (`seed_name`), and each of its
functions adds its own name (`number_streams`). The seed also includes something that differs
between tasks. For a reduce task, this is the task's number. For a map task, it is the offset at
which the task's input begins, plus the file's name if there are several input files. Lastly it
includes a summary of the task's input, so that other items draw other numbers (`input_summary`).

The job of a running program adds a number from each of that program's generators (`program_seeds`).
"""

import contextlib
import itertools
import operator
import pickle
import random
import re
import sys
from collections.abc import Callable, Iterable, Iterator
from types import ModuleType
from typing import Any

from mapreduce.engine.plan import plan_version
from mapreduce.engine.plan.specs import JobSpec, SubjobSpec, Task
from mapreduce.engine.usercode.import_hook import AfterImport
from mapreduce.engine.usercode.isolation.entropy import Requests
from mapreduce.engine.usercode.isolation.referents import levels_below

NUMPY = "numpy.random"
_ADDRESS = re.compile(" at 0x[0-9a-f]+")

Seeds = dict[str, int]
"""A number for each of the program's generators: see `program_seeds`."""

_running: list["Randomness"] = []
"""The stack of running tasks."""


class Randomness(AfterImport):
    """Seeds the global generators of this process, first for the job's code and then for each task.

    Numbers that the code draws while it is loaded are the same in every process. If the code sets a
    seed itself, that affects all its tasks. numpy may be imported at any time: this object is an
    import hook, which seeds it then.
    """

    name = NUMPY

    def __init__(self, spec: JobSpec) -> None:
        self._job = _described(spec)
        self.has_new_rules = plan_version.of(spec.code.pipeline) >= 5
        """False for a stored job whose functions share one seed, and may draw before a `split`."""
        self._own: list[tuple[Any, int]] = []
        """The user's generator objects, each with a number that captures the user's seed."""
        self.swapped_out: list[list[tuple[Any, Any]]] = []
        """For each `NumberStream` of the task, its generators with their swapped-out states."""
        self.unused_states: set[bytes] = set()
        """The pickled states that the task's seeds give. No number was drawn to reach them."""
        self._program_seeds: Seeds = {}
        self._is_following = False

    def loading(self) -> None:
        """Seed the generators before the job's code is loaded."""
        self._task = ""
        self._program_seeds = {}
        self._drawn: dict[str, int] = {}
        """For each random module, a number drawn after loading, which captures the user's seed."""
        for module in modules():
            _seed(module, self._job)

    def begin(self, subjob: SubjobSpec, task_spec: Task, of_input: str) -> None:
        """Seed the generators for a task. `of_input` is the summary of its input."""
        step = _described_step(subjob.spec, subjob.step)
        self._task = f"{step} {task_spec.share_name}{of_input}"
        self.swapped_out = []
        self.unused_states = set()
        self._program_seeds = subjob.spec.steps[subjob.step].seeds
        self._is_following = False
        self._seed_all()

    def follow(self, seeds: Seeds) -> None:
        """Seed the task with an operation's `seeds` instead of the step's, on the first call."""
        if seeds and not self._is_following:
            self._program_seeds = seeds
            self._seed_all()
        self._is_following = True

    def drawn(self) -> tuple[str, ...]:
        """Return the keys in `Seeds` of the generators from which the running task has drawn."""
        keys = {id(generator): str(number) for generator, number in self._own}
        keys |= {id(module): module.__name__ for module in modules()}
        used = (g for g, state in self.all_states() if state not in self.unused_states)
        return tuple(sorted({keys[id(generator)] for generator in used}))

    def all_states(self) -> list[tuple[Any, bytes]]:
        """Return each generator with its pickled state, and with those that streams hold."""
        current = ((generator, state_of(generator)) for generator in self.generators())
        states = itertools.chain(current, *self.swapped_out)
        return [(generator, pickle.dumps(state)) for generator, state in states]

    @contextlib.contextmanager
    def reseeded(self, generators: Iterable[Any]) -> Iterator[None]:
        """Reseed the user's own generator objects for the current task, during the block.

        Each seed depends on the task and on the state that the user gave the generator.

        The states are put back afterwards. Otherwise every object with a generator would count as
        changed, and be copied for each task.
        """
        distinct = {id(generator): generator for generator in generators}
        saved = [(generator, state_of(generator)) for generator in distinct.values()]
        self._own = [(generator, peek(generator)) for generator, _ in saved]
        self._seed_own()
        _running.append(self)
        try:
            yield
        finally:
            _running.remove(self)
            self._own = []
            for generator, state in saved:
                set_state(generator, state)

    def generators(self) -> list[Any]:
        """Return the seeded generator objects and modules. Importing numpy appends one."""
        return [*(generator for generator, _ in self._own), *modules()]

    def seeded_states(self) -> list[Any]:
        """Return the states that the task's seed gives its `generators`, without changing them."""
        saved = [(generator, state_of(generator)) for generator in self.generators()]
        self._seed_all()
        seeded = [state_of(generator) for generator, _ in saved]
        for generator, state in saved:
            set_state(generator, state)
        return seeded

    @contextlib.contextmanager
    def renamed(self, name: str, seeds: Seeds) -> Iterator[None]:
        """Add `name` and `seeds` to the task's seed during the block, without seeding anything."""
        task, program_seeds = self._task, self._program_seeds
        self._task, self._program_seeds = f"{task} {name}", seeds
        try:
            yield
        finally:
            self._task, self._program_seeds = task, program_seeds

    def _seed_all(self) -> None:
        self._seed_own()
        for module in modules():
            self._seed_for_task(module)

    def _seed_own(self) -> None:
        for generator, own_number in self._own:
            number = self._program_seeds.get(str(own_number), own_number)
            set_state(generator, state_of(_seeded_like(generator, self._seed_text(number))))
            self.unused_states.add(pickle.dumps(state_of(generator)))

    def _seed_text(self, number: int) -> str:
        return f"{self._job} {number} {self._task}"

    def common_seeds(self) -> str:
        """Describe the state of the global generators that the code seeded or used at import."""
        used = {}
        with kept():
            for module in modules():
                drawn = self._drawn.get(module.__name__) or draw(module)
                _seed(module, self._job)
                if drawn != draw(module):
                    used[module.__name__] = drawn
        return str(used)

    def _seed_for_task(self, module: ModuleType) -> None:
        name = module.__name__
        if name not in self._drawn:
            self._drawn[name] = draw(module)
        _seed(module, self._seed_text(self._program_seeds.get(name, self._drawn[name])))
        self.unused_states.add(pickle.dumps(state_of(module)))

    @contextlib.contextmanager
    def apart(self, name: str) -> Iterator[None]:
        """Seed the global generators from `name` during the block, whichever task runs it."""
        task, program_seeds = self._task, self._program_seeds
        drawn = self._drawn.copy()
        states = {module: state_of(module) for module in modules()}
        self._task, self._program_seeds = _ADDRESS.sub("", name), {}
        for module in states:
            self._seed_for_task(module)
        try:
            yield
        finally:
            self._task, self._program_seeds = task, program_seeds
            if not task:  # the code is being loaded, and may still set its seeds
                self._drawn = drawn
            for module in modules():
                if module in states:
                    set_state(module, states[module])
                elif task:
                    self._seed_for_task(module)
                else:
                    _seed(module, self._job)

    def imported(self, module: ModuleType) -> None:
        _seed(module, self._job)
        if self._task:
            self._seed_for_task(module)


def common_seeds(spec: JobSpec) -> list[str]:
    """Return, for each step of the loaded job, a string for the seed that its tasks share.

    The job's parameters also affect the seed, but are not included.
    """
    used = next((hook.common_seeds() for hook in sys.meta_path if isinstance(hook, Randomness)), "")
    return [
        f"{_file(spec)} {used} {_described_step(spec, step)}" for step in range(len(spec.steps))
    ]


@contextlib.contextmanager
def kept() -> Iterator[None]:
    """Restore the state of the generators at the end of the `with` block."""
    states = {module: state_of(module) for module in modules()}
    try:
        yield
    finally:
        for module in modules():
            if module in states:
                set_state(module, states[module])
            else:
                module.seed()


def states() -> dict[str, bytes]:
    """Return the pickled states of the global generators, for comparison."""
    return {module.__name__: pickle.dumps(state_of(module)) for module in modules()}


def of_running_task() -> Randomness | None:
    """Return the seeds of the running task, or None if it belongs to a job with the old rules."""
    return _running[-1] if _running and _running[-1].has_new_rules else None


def watch(requests: Requests) -> Callable[[], bool]:
    """Return a function that tells whether the running task has drawn numbers since this call.

    It covers the global generators, the generator objects that are reseeded for each task, and the
    `requests` to the operating system.
    """
    if (seeds := of_running_task()) is None:
        return lambda: False

    before = {state for _, state in seeds.all_states()}
    count_before = requests.count

    def has_drawn() -> bool:
        states = {state for _, state in seeds.all_states()}
        return bool(states - before - seeds.unused_states) or requests.count != count_before

    return has_drawn


def is_generator(value: Any) -> bool:
    """Return whether a value is a seedable random number generator of `random` or numpy."""
    numpy = sys.modules.get(NUMPY)
    kinds = (random.Random, numpy.Generator, numpy.RandomState) if numpy else random.Random
    return issubclass(type(value), kinds) and not isinstance(value, random.SystemRandom)


def object_of(module: ModuleType) -> Any:
    """Return the generator object of which a random module's functions are methods."""
    return operator.attrgetter(name_of_object(module).partition(":")[2])(module)


def name_of_object(module: ModuleType) -> str:
    # Tests may patch the functions that draw numbers, but not these.
    return "random:getstate.__self__" if module is random else f"{NUMPY}:get_state.__self__"


def module_of(value: Any) -> ModuleType | None:
    """Return the random module whose functions are methods of the object `value`, if any."""
    for module in modules() if is_generator(value) else ():
        if object_of(module) is value:
            return module
    return None


def generators_in(value: Any, is_left_out: Callable[[Any], bool]) -> list[Any]:
    """Return the random generators reachable from `value`, skipping `is_left_out` objects.

    >>> import threading
    >>> dice = random.Random(1)
    >>> generators_in({"lock": threading.Lock(), "tools": [dice]}, callable) == [dice]
    True
    """
    generators = [value] if is_generator(value) else []
    for level in levels_below(value, lambda parts: itertools.filterfalse(is_left_out, parts)):
        generators += (part for part in filter(is_generator, level) if not is_left_out(part))
    return generators


def state_of(generator: Any) -> Any:
    """Return the state of a generator object, or of the module `random` or `numpy.random`."""
    if isinstance(generator, ModuleType):
        return generator.getstate() if generator is random else generator.get_state()
    if isinstance(generator, random.Random):
        return random.Random.getstate(generator)
    return getattr(generator, "bit_generator", generator).__getstate__()


def set_state(generator: Any, state: Any) -> None:
    if generator is random:
        random.setstate(state)
    elif isinstance(generator, ModuleType):
        if type(state) is tuple:  # numpy copies the key three times faster from a list
            state = state[0], state[1].tolist(), *state[2:]
        generator.set_state(state)
    elif isinstance(generator, random.Random):
        random.Random.setstate(generator, state)
    else:
        getattr(generator, "bit_generator", generator).__setstate__(state)


def peek(generator: Any) -> int:
    """Return a generator's next number without advancing the generator."""
    if isinstance(generator, ModuleType):
        generator = object_of(generator)
    twin = _seeded_like(generator, "")
    set_state(twin, state_of(generator))
    return draw(twin)


def _seeded_like(generator: Any, seed: str) -> Any:
    """Return a new generator with the same algorithm as `generator`, seeded with `seed`."""
    numbers = random.Random(seed)
    if isinstance(generator, random.Random):
        return numbers
    numpy = sys.modules[NUMPY]
    if isinstance(generator, numpy.Generator):
        return numpy.Generator(type(generator.bit_generator)(numbers.getrandbits(128)))
    algorithm = getattr(numpy, generator.get_state(legacy=False)["bit_generator"])
    return numpy.RandomState(algorithm(numbers.getrandbits(128)))


def modules() -> list[ModuleType]:
    """Return the module `random`, and `numpy.random` if it is loaded."""
    return [random, sys.modules[NUMPY]] if NUMPY in sys.modules else [random]


def _described(spec: JobSpec) -> str:
    """Return the job's part of a seed: its file name and parameters, equal in all runners."""
    return f"{_file(spec)} {sorted(spec.params.items())}"


def _file(spec: JobSpec) -> str:
    return spec.code.filename.rpartition("/")[2]


def _described_step(spec: JobSpec, step: int) -> str:
    """Return a step's part of a seed: its `seed_name`, or else its number and its mapper's name.

    The reducer and other steps are omitted, so that changing them does not prevent map reuse.
    """
    step = spec.first_pass(step)
    number = sum(not (s.is_second_pass or s.builds_key_filter) for s in spec.steps[:step])
    return _ADDRESS.sub("", spec.steps[step].seed_name or f"{number} {spec.steps[step].mapper}")


def _seed(module: Any, text: str) -> None:
    if module is random:
        random.seed(text)
    else:
        numbers = random.Random(text)
        module.seed([numbers.getrandbits(32) for _ in range(4)])


def draw(generator: Any) -> int:
    """Draw a number of 64 bits from a generator object or module."""
    if generator is random:
        return random.getrandbits(64)
    if isinstance(generator, random.Random):
        return random.Random.getrandbits(generator, 64)
    return int.from_bytes(generator.bytes(8), "little")
