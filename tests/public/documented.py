"""The public modules, classes and functions whose docstrings the tests check."""

import inspect
from functools import cached_property

from tests.public import names

API_MODULES = [
    "dynamo.net.client.client",
    "mapreduce.dataset.computable",
    "mapreduce.dataset.dataset",
    "mapreduce.job",
    "mapreduce.runners.cluster.client",
    "mapreduce.runners.cluster.handle",
]


def public_code():
    """Yield the full name and object of each public class, function, method and property."""
    for path, value in names.exported().items():
        if callable(value):
            yield path, value
        for name in names.members(value) if inspect.isclass(value) else ():
            member = getattr(value, name, None)
            is_code = is_function(member) or isinstance(member, property | cached_property)
            if is_code and not name.startswith("_"):
                yield f"{path}.{name}", member


def is_function(value):
    return inspect.isfunction(value) or inspect.ismethod(value)
