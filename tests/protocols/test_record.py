"""Each protocol matches the schema recorded for its number. See `dynamo.release` for the rule."""

import importlib
import itertools
import re

import msgspec
import pytest

from dynamo import release
from tests.protocols import additions, contents, record
from tests.support.paths import ROOT


@pytest.fixture(scope="module")
def described():
    return contents.described()


@pytest.mark.parametrize("protocol", release.PROTOCOLS)
def test_protocol_is_compatible_with_its_recorded_schema(protocol, described):
    if objection := record.objection(protocol, described[protocol].schema):
        pytest.fail(objection, pytrace=False)


def test_each_listed_protocol_addition_is_tested_against_an_earlier_release():
    for (protocol, number), proven in additions.PROVEN.items():
        assert release.PROTOCOLS[protocol] == number, f"remove the additions to {protocol} {number}"
        for change, test in proven.items():
            path, name = test.split("::")
            source = (ROOT / path).read_text()
            assert f"def {name}(" in source, change
            assert "releases.earlier(" in source, change


def test_store_protocols_use_no_mapreduce_classes(described):
    modules = {cls.__module__ for name in ("client", "node") for cls in described[name].names}
    assert {module.partition(".")[0] for module in modules} == {"dynamo"}


def subclasses(cls):
    for subclass in cls.__subclasses__():
        yield subclass
        yield from subclasses(subclass)


def all_structs():
    """Return all structs in the project, importing each module that defines a struct."""
    bases = {}
    sources = (ROOT.glob(f"{package}/**/*.py") for package in ("dynamo", "mapreduce", "cli"))
    for path in itertools.chain(*sources):
        module = ".".join(path.relative_to(ROOT).with_suffix("").parts).removesuffix(".__init__")
        listed = re.findall(r"^class \w+\(([^)]*)", path.read_text(), re.MULTILINE)
        bases[re.sub(r"^cli\b", "dynamo.cli", module)] = set(re.findall(r"\w+", " ".join(listed)))
    found, modules = set(), set()
    while True:
        names = {"Struct", *(cls.__name__ for cls in found)}
        further = {module for module in bases if bases[module] & names} - modules
        if not further:
            return found
        modules |= {importlib.import_module(module).__name__ for module in further}
        found = {cls for cls in subclasses(msgspec.Struct) if cls.__module__ in modules}


@pytest.mark.slow
def test_every_struct_is_in_a_protocol_or_listed_as_exempt(described):
    recorded = {base for one in described.values() for cls in one.names for base in cls.__mro__}
    others = {(cls.__module__, cls.__name__) for cls in all_structs() - recorded}
    places = set(" ".join(contents.IN_NO_PROTOCOL.values()).split())
    unknown = sorted(".".join(one) for one in others if not places & {one[0], ".".join(one)})
    assert not unknown, (
        f"{' '.join(unknown)}: if another installation can read such a struct, add it to its "
        "protocol in tests/protocols/contents.py; else to IN_NO_PROTOCOL there"
    )
    assert places <= {place for one in others for place in (one[0], ".".join(one))}
