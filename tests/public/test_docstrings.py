"""Every public name is documented, including the arguments that its signature does not show."""

import doctest
import inspect
import re

import pytest

from dynamo import Client
from dynamo.store import Store
from mapreduce import Cluster, Dataset, Job, JobHandle, Step
from mapreduce.dataset.running import actions
from tests.public import names
from tests.public.documented import is_function, public_code

MAIN_CLASSES = [Dataset, Job, Step, Cluster, JobHandle, Store, Client]


def quoted(*documented):
    """Return the first word of each backquoted span in the objects' docstrings."""
    return {word for one in documented for word in re.findall(r"`(\w+)", inspect.getdoc(one))}


def section(value, title):
    """Return the indented lines below a docstring heading such as "Args:"."""
    match = re.search(rf"(?m)^{title}:\n((?: .*\n?|\n)+)", inspect.getdoc(value))
    return match[1] if match else ""


def argument_entries(value):
    return set(re.findall(r"(?m)^    \**(\w+):", section(value, "Args")))


def documented_arguments(value):
    """Return the names that have an entry under "Args:", or are quoted in another's entry."""
    return argument_entries(value) | set(re.findall(r"`(\w+)", section(value, "Args")))


def public_methods(cls):
    members = {name: getattr(cls, name, None) for name in names.members(cls)}
    return {
        name: member
        for name, member in members.items()
        if is_function(member) and not name.startswith("_")
    }


def has_example(value):
    examples = doctest.DocTestParser().get_examples(section(value, "Examples"))
    return any(doctest.SKIP not in example.options for example in examples)


def test_each_public_name_has_a_docstring():
    """A class needs its own docstring, but a method may inherit its docstring."""
    found = {
        path: value.__doc__ if inspect.isclass(value) else inspect.getdoc(value)
        for path, value in public_code()
    }
    assert len(found) > 300
    assert [path for path, docstring in found.items() if not docstring] == []


def test_variadic_keyword_arguments_are_documented():
    """File system methods are exempt, because fsspec receives and documents their options."""
    collecting = [
        (path, one.name in quoted(value) | documented_arguments(value))
        for path, value in public_code()
        if is_function(value) and not path.startswith("dynamo.file_system")
        for one in inspect.signature(value).parameters.values()
        if one.kind is one.VAR_KEYWORD
    ]
    assert len(collecting) > 20
    assert [path for path, is_explained in collecting if not is_explained] == []


@pytest.mark.parametrize("cls", MAIN_CLASSES)
def test_each_method_has_an_example(cls):
    documented = {cls.__name__: cls, **public_methods(cls)}
    assert [name for name, value in documented.items() if not has_example(value)] == []


@pytest.mark.parametrize("cls", MAIN_CLASSES)
def test_each_method_documents_exactly_its_arguments(cls):
    documented = public_methods(cls)
    if cls.__name__ not in names.RETURNED_ONLY:
        documented[cls.__name__] = cls
    problems = []
    for name, value in documented.items():
        parameters = inspect.signature(value).parameters
        public = {word for word in parameters if word != "self" and not word.startswith("_")}
        problems += [f"{name} omits {word}" for word in public - documented_arguments(value)]
        problems += [f"{name} takes no {word}" for word in argument_entries(value) - public]
    assert problems == []


def test_collect_and_write_docstrings_mention_all_options():
    options = {*actions._OF_JOB, *actions._OF_RUN, *actions._OF_WRITE, "times"}
    options -= argument_entries(Dataset.collect) | argument_entries(Dataset.write)
    # The "inputs" option is exempt, because a dataset's sources determine its inputs.
    assert options - quoted(Dataset.collect, Dataset.write) == {"inputs"}
