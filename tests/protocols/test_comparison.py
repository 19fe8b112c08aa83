"""Tests of which schema changes are compatible, checked against msgspec's real behaviour."""

import enum
from typing import Annotated, Literal, NamedTuple

import msgspec
import pytest

from dynamo import release
from tests.protocols import additions, comparison, record
from tests.protocols.schemas import Describer

KEY, TRIES, NOTE = ("key", str), ("tries", int, 0), ("note", str, "")


def struct(*fields, name="Put", **options):
    return msgspec.defstruct(name, fields, frozen=True, **options)


def array(*fields, **options):
    return struct(*fields, array_like=True, **options)


def of_type(kind):
    return struct(("value", kind))


def schema(*kinds, fixed=()):
    describer = Describer(fixed)
    for number, kind in enumerate(kinds):
        describer.add(f"message {number}", kind)
    return describer.schema


def with_default(inner):
    return struct(("inner", inner, inner("k")), name="Outer")


class Pair(NamedTuple):
    key: str


class LongerPair(NamedTuple):
    key: str
    note: str = ""


GET, PUT, DELETE = (struct(KEY, name=name, tag=True) for name in ("Get", "Put", "Delete"))

ADDITIONS = {
    "to a map": (struct(KEY, TRIES), struct(KEY, TRIES, NOTE)),
    "in the middle of a map": (struct(KEY, TRIES), struct(KEY, NOTE, TRIES)),
    "to an array": (array(KEY, TRIES), array(KEY, TRIES, NOTE)),
    "to an array with a tag": (array(KEY, TRIES, tag=True), array(KEY, TRIES, NOTE, tag=True)),
    "in the middle of an array": (array(KEY, TRIES), array(KEY, NOTE, TRIES)),
    "without a default": (struct(KEY), struct(KEY, ("note", str))),
    "to a named tuple": (Pair, LongerPair),
    "where unknown fields are forbidden": (
        struct(KEY, forbid_unknown_fields=True),
        struct(KEY, NOTE, forbid_unknown_fields=True),
    ),
}


def decodes_correctly(sender, receiver):
    values = {"key": "k", "tries": 3, "note": "new"}
    sent = sender(**{name: values[name] for name in sender.__match_args__})
    try:
        received = msgspec.msgpack.decode(msgspec.msgpack.encode(sent), type=receiver)
    except msgspec.ValidationError:
        return False
    common = set(sender.__match_args__) & set(receiver.__match_args__)
    return all(getattr(received, name) == values[name] for name in common)


@pytest.mark.parametrize(("old", "new"), ADDITIONS.values(), ids=ADDITIONS)
def test_new_field_is_compatible_only_if_messages_decode_in_both_directions(old, new):
    passes = not comparison.breaking_changes(schema(old), schema(new))
    assert passes == (decodes_correctly(old, new) and decodes_correctly(new, old))


HARMLESS = {
    "a renamed class": (list[struct(KEY)], list[struct(KEY, name="Write")]),
    "a tuple for a list": (of_type(list[int]), of_type(tuple[int, ...])),
    "the order of a union": (GET | PUT | None, None | PUT | GET),
    "a new field in a default": (with_default(struct(KEY)), with_default(struct(KEY, NOTE))),
}


@pytest.mark.parametrize(("old", "new"), HARMLESS.values(), ids=HARMLESS)
def test_change_that_keeps_the_wire_format_is_compatible(old, new):
    assert comparison.breaking_changes(schema(old), schema(new)) == []


BREAKING = {
    "Put.tries was removed": (struct(KEY, TRIES), struct(KEY)),
    "Put.note was removed": (array(KEY, NOTE), array(KEY, ("remark", str, ""))),
    "Put.key was removed": (struct(KEY), struct(KEY, rename="upper")),
    "another order": (array(KEY, TRIES, NOTE), array(KEY, NOTE, TRIES)),
    "was `int`, and is now `float`": (of_type(int), of_type(float)),
    "is now `int | nil`": (of_type(int), of_type(int | None)),
    "is now `int(ge=1)`": (of_type(int), of_type(Annotated[int, msgspec.Meta(ge=1)])),
    "is now `int = 1`": (struct(TRIES), struct(("tries", int, 1))),
    "was `int = 0`, and is now `int`": (struct(TRIES), struct(("tries", int))),
    "is now `enum['a', 'b']`": (of_type(Literal["a"]), of_type(Literal["a", "b"])),
    "is now `enum[1, 2]`": (of_type(enum.IntEnum("E", "A")), of_type(enum.IntEnum("E", "A B"))),
    "is now `Delete | Get | Put`": (GET | PUT, GET | PUT | DELETE),
    "the tag of Get was 'type=Put'": (PUT, GET),
    "the form of Put was 'map'": (struct(KEY), array(KEY)),
    "Put.value was `str`": (dict[str, list[of_type(str)]], dict[str, list[of_type(bytes)]]),
}


@pytest.mark.parametrize("line", BREAKING)
def test_incompatible_schema_change_is_reported(line):
    old, new = BREAKING[line]
    [found] = comparison.breaking_changes(schema(old), schema(new))[:1]
    assert line in found


def test_new_or_removed_message_is_reported_as_incompatible():
    assert comparison.breaking_changes(schema(GET), schema(GET, PUT)) == ["message 1 is new"]
    assert comparison.breaking_changes(schema(GET, PUT), schema(GET)) == ["message 1 was removed"]


def test_two_classes_with_the_same_name_are_compared_separately():
    old, new = (schema(struct(KEY), of_type(kind)) for kind in (int, str))
    assert comparison.breaking_changes(old, new) == ["Put_.value was `int`, and is now `str`"]


def test_new_field_in_a_struct_with_a_fixed_layout_is_incompatible():
    old, new = array(KEY), array(KEY, NOTE)
    assert comparison.breaking_changes(schema(old, fixed=[old]), schema(new, fixed=[new])) == [
        "Put.note is new, but Put can't get further fields"
    ]


def test_new_optional_rpc_argument_is_incompatible_with_older_servers():
    def before(self, key: str) -> Pair: ...

    def after(self, key: str, tries: int = 0) -> Pair: ...

    old, new = Describer(), Describer()
    old.add_call("call get", before)
    new.add_call("call get", after)
    assert comparison.breaking_changes(old.schema, new.schema) == [
        "call get was `(key: str) -> Pair`, and is now `(key: str, tries: int = 0) -> Pair`"
    ]


def test_breaking_change_is_recorded_only_under_a_new_or_unreleased_number(tmp_path, monkeypatch):
    first, extended, broken = (schema(struct(*one)) for one in ([KEY], [KEY, NOTE], [TRIES]))
    monkeypatch.setitem(release.PROTOCOLS, "node", 3)
    assert "is not recorded" in record.objection("node", first, tmp_path)
    record.write({"node": first}, tmp_path)
    record.write({"node": extended}, tmp_path)
    assert "Put.note was removed" in record.objection("node", first, tmp_path)

    with pytest.raises(SystemExit, match=r'Raise PROTOCOLS\["node"\] in dynamo/release.py to 4'):
        record.write({"node": broken}, tmp_path)
    assert not record.objection("node", extended, tmp_path)

    monkeypatch.setitem(release.PROTOCOLS, "node", 4)
    record.write({"node": broken}, tmp_path)
    assert [path.name for path in tmp_path.iterdir()] == ["node-4.json"]
    record.write({"node": first}, tmp_path, is_unreleased=True)
    assert not record.objection("node", first, tmp_path)


def test_only_a_listed_addition_may_keep_the_protocol_number(tmp_path, monkeypatch):
    monkeypatch.setitem(release.PROTOCOLS, "node", 3)
    record.write({"node": schema(GET)}, tmp_path)
    assert record.objection("node", schema(GET, PUT), tmp_path)
    monkeypatch.setitem(additions.PROVEN, ("node", 3), {"message 1 is new": "its test"})
    assert not record.objection("node", schema(GET, PUT), tmp_path)
    assert "message 2 is new" in record.objection("node", schema(GET, PUT, DELETE), tmp_path)
