"""A job that loads a model with `per_process`. Tests send it as source code or as a pickle."""

import os
import threading
import uuid
from concurrent.futures import ThreadPoolExecutor

from mapreduce import Job, Mapper, Reducer, Step, per_process


class Model:
    def __init__(self):
        self.lock = threading.Lock()  # The lock makes the model unpicklable, like real models.
        self.name = uuid.uuid4().hex


@per_process
def model(language, size="small"):
    return Model()


def used(language):
    return (os.getpid(), language), model(language).name


class Uses(Mapper):
    def map(self, key, value):
        with ThreadPoolExecutor(4) as pool:
            yield from pool.map(used, ["en", "de", "en", "de"])
        yield (os.getpid(), "en"), model(size="small", language="en").name


class UsesToo(Reducer):
    def reduce(self, key, values):
        yield from ((key, name) for name in values)
        yield used("en")


job = Job("models", steps=[Step(mapper=Uses, reducer=UsesToo, reducers=2), Step(mapper=None)])


def check(pairs):
    """Assert that each process has one model per language, and return all model names."""
    names = dict(pairs := list(pairs))
    assert len(set(pairs)) == len(names) == len(set(names.values())) >= 2
    return set(names.values())
