"""`help()` and the site explain each public name, and the arguments that no signature shows."""

import inspect
import re
from functools import cached_property

from mapreduce import Dataset, Job, Step
from mapreduce.dataset.running import actions
from tests.public import names


def public_code():
    """The public classes, functions, methods and properties, by their full names."""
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


def quoted(*documented):
    """The first word of each piece of code in the docstrings."""
    return {word for one in documented for word in re.findall(r"`(\w+)", inspect.getdoc(one))}


def test_each_public_name_has_a_docstring():
    """A class needs its own. A method may have that of the method that it overrides."""
    found = {
        path: value.__doc__ if inspect.isclass(value) else inspect.getdoc(value)
        for path, value in public_code()
    }
    assert len(found) > 300
    assert [path for path, docstring in found.items() if not docstring] == []


def test_a_docstring_explains_the_keyword_arguments_that_a_function_collects():
    """The methods of the file system hand theirs to fsspec, which explains them."""
    collecting = [
        (path, one.name in quoted(value))
        for path, value in public_code()
        if is_function(value) and not path.startswith("dynamo.file_system")
        for one in inspect.signature(value).parameters.values()
        if one.kind is one.VAR_KEYWORD
    ]
    assert len(collecting) > 20
    assert [path for path, is_explained in collecting if not is_explained] == []


def test_the_docstrings_of_job_and_step_name_all_arguments():
    assert inspect.signature(Job).parameters.keys() - quoted(Job) == {"name"}
    assert inspect.signature(Step).parameters.keys() - quoted(Step) == set()


def test_the_docstrings_of_actions_name_all_options():
    options = {*actions._OF_JOB, *actions._OF_RUN, *actions._OF_WRITE, "times"}
    assert options - quoted(Dataset.collect, Dataset.write) == {"inputs"}  # the sources name them
