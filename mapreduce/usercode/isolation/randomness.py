"""Makes `random` and `numpy.random` deterministic: all attempts at a task get the same numbers, in
every runner, and each task gets others.

A map may run again after some reducers have read its first output. The new output must match that.
"""

import contextlib
import pickle
import random
import re
import sys
from collections.abc import Callable, Iterator, Sequence
from importlib.machinery import ModuleSpec
from types import ModuleType
from typing import Any

from mapreduce.jobs.specs import JobSpec, SubjobSpec, TaskSpec

_NUMPY = "numpy.random"


class Randomness:
    """Seeds the global generators of this process, first for the job's code and then for each task.

    Numbers that the code draws while it is loaded are the same in every process. If the code sets a
    seed itself, that affects all its tasks. numpy may be imported at any time: this object is an
    import hook, which seeds it then.
    """

    def __init__(self, spec: JobSpec) -> None:
        self._job = _described(spec)

    def __enter__(self) -> "Randomness":
        sys.meta_path.insert(0, self)
        return self

    def __exit__(self, *error: object) -> None:
        sys.meta_path.remove(self)

    def loading(self) -> None:
        """Seed the generators before the job's code is loaded."""
        self._task = ""
        self._drawn: dict[str, int] = {}
        """Module -> a number drawn after loading. It depends on seeds that the code has set."""
        for module in _imported():
            _seed(module, self._job)

    def begin(self, subjob: SubjobSpec, task_spec: TaskSpec) -> None:
        """Seed the generators for a task."""
        task = task_spec.attempt.task
        self._task = f"{subjob.step} {task.kind} {task.index}"
        for module in _imported():
            self._seed_for_task(module)

    def _seed_for_task(self, module: ModuleType) -> None:
        name = module.__name__
        if name not in self._drawn:
            self._drawn[name] = _draw(module)
        _seed(module, f"{self._job} {self._drawn[name]} {self._task}")

    def find_spec(
        self, name: str, path: Sequence[str] | None, target: ModuleType | None = None
    ) -> ModuleSpec | None:
        """Called by Python for each imported module (`importlib.abc.MetaPathFinder`)."""
        if name != _NUMPY:
            return None
        others = (finder for finder in sys.meta_path if finder is not self)
        specs = (finder.find_spec(name, path, target) for finder in others)
        spec = next(filter(None, specs), None)
        if spec is not None and spec.loader is not None:
            vars(spec.loader)["exec_module"] = self._seeding(spec.loader.exec_module)
        return spec

    def _seeding(self, run: Callable[[ModuleType], None]) -> Callable[[ModuleType], None]:
        """Extend a loader's `exec_module`, so that it seeds the new module."""

        def run_and_seed(module: ModuleType) -> None:
            run(module)
            _seed(module, self._job)
            if self._task:
                self._seed_for_task(module)

        return run_and_seed


@contextlib.contextmanager
def kept() -> Iterator[None]:
    """Restore the state of the generators at the end of the `with` block."""
    states = {module: _state(module) for module in _imported()}
    try:
        yield
    finally:
        for module in _imported():
            if module in states:
                _set_state(module, states[module])
            else:
                module.seed()


def is_generator(value: Any) -> bool:
    """True for a generator of `random` or numpy whose numbers follow from its state."""
    numpy = sys.modules.get(_NUMPY)
    kinds = (random.Random, numpy.Generator, numpy.RandomState) if numpy else random.Random
    return issubclass(type(value), kinds) and not isinstance(value, random.SystemRandom)


def state_of(generator: Any) -> object:
    """A value that changes when a number is drawn from the generator."""
    return generator.getstate() if isinstance(generator, random.Random) else pickle.dumps(generator)


def _imported() -> list[ModuleType]:
    return [random, sys.modules[_NUMPY]] if _NUMPY in sys.modules else [random]


def _described(spec: JobSpec) -> str:
    """What is the same in every runner: the job's file name, classes and parameters."""
    file = spec.code.filename.rpartition("/")[2]
    classes = [(step.mapper, step.reducer) for step in spec.steps]
    return re.sub(" at 0x[0-9a-f]+", "", f"{file} {classes} {sorted(spec.params.items())}")


def _seed(module: Any, text: str) -> None:
    if module is random:
        random.seed(text)
    else:
        numbers = random.Random(text)
        module.seed([numbers.getrandbits(32) for _ in range(4)])


def _draw(module: Any) -> int:
    if module is random:
        return random.getrandbits(64)
    return int.from_bytes(module.bytes(8), "little")


def _state(module: Any) -> Any:
    return module.getstate() if module is random else module.get_state()


def _set_state(module: Any, state: Any) -> None:
    if module is random:
        random.setstate(state)
    else:
        module.set_state(state)
