"""What a piece of bytecode does with names."""

import dis
import functools
import itertools
from collections.abc import Iterable, Iterator, Set
from types import CodeType
from typing import NamedTuple

MUTATORS = {
    *("add", "append", "extend", "insert", "setdefault", "update"),
    *("clear", "difference_update", "discard", "pop", "remove"),
}
"""The methods that change a container."""


class NameUse(NamedTuple):
    """What code does with names."""

    loads: Set[str]
    stores: Set[str]
    """The attributes that it sets or deletes, except those of `self`."""
    imports: Set[str]
    aliases: Set[str]
    """The names to which it binds what it imports."""
    pairs: Set[str]
    """Its attributes, each after the name before it: "np.info". Imported ones as ".info"."""
    operations: Set[str]
    mutated: Set[str]
    """The attributes that it changes in place, except those of `self`."""
    dropped: Set[str]
    """What it calls without using the result, written as in `pairs`. A plain name as ".print"."""


def joined(uses: Iterable[NameUse]) -> NameUse:
    return NameUse(*(set[str]().union(*parts) for parts in zip([()] * len(NameUse._fields), *uses)))


@functools.lru_cache(maxsize=4096)
def use_of(code: CodeType) -> NameUse:
    loads, stores, imports, aliases, pairs, operations = (set[str]() for _ in range(6))
    previous, has_imported = "?", False
    for one in (steps := _steps(code)):
        operations.add(one.opname)
        if one.opname == "IMPORT_NAME":
            imports |= {one.argval, one.argval.partition(".")[0]}
        elif one.opname in ("STORE_ATTR", "DELETE_ATTR"):
            if previous != "self":
                stores.add(one.argval)
        elif one.opname.startswith("STORE_"):
            if has_imported:
                aliases.update(one.argval if type(one.argval) is tuple else [one.argval])
        elif one.opcode in dis.hasname:
            loads.add(one.argval)
            pairs.add(f"{'' if one.opname == 'IMPORT_FROM' else previous}.{one.argval}")
        previous = _name(one)
        has_imported = one.opname.startswith("IMPORT_")
    texts = {text for text in code.co_consts if isinstance(text, str)}
    if "setattr" in loads:
        stores |= texts
    if "getattr" in loads:
        loads |= texts
        pairs.update(f".{text}" for text in texts)
    mutated, dropped = set(_mutated(steps)), set(_dropped(steps))
    return NameUse(loads, stores, imports, aliases, pairs, operations, mutated, dropped)


def _dropped(steps: list[dis.Instruction]) -> Iterator[str]:
    """A call begins at the same place in the source as its function, and its arguments don't."""
    loaded: dict[object, str] = {}
    for previous, one, following in zip(steps, steps[1:], steps[2:]):
        place = one.positions and (one.positions.lineno, one.positions.col_offset)
        if one.opname in ("LOAD_ATTR", "LOAD_METHOD"):
            loaded[place] = f"{_name(previous)}.{one.argval}"
        elif "LOAD_" in one.opname and "CONST" not in one.opname:
            loaded[place] = f".{_name(one)}"
        elif one.opname.startswith("CALL") and following.opname == "POP_TOP" and place in loaded:
            yield loaded[place]


def _name(step: dis.Instruction) -> str:
    """From Python 3.13 on, one instruction may have two names."""
    name = step.argval[-1] if type(step.argval) is tuple and step.argval else step.argval
    return name if isinstance(name, str) else "?"


def _mutated(steps: list[dis.Instruction]) -> Iterator[str]:
    """The name in `x.name.add(...)`, `x.name[key] = ...` and `x.name |= ...`."""
    for owner, one, following, third in zip(steps, steps[1:], steps[2:], steps[3:]):
        is_changed = _mutates(following) or third.opname == "STORE_SUBSCR" or owner.opname == "COPY"
        if one.opname == "LOAD_ATTR" and owner.argval != "self" and is_changed:
            yield one.argval


@functools.lru_cache(maxsize=4096)
def mutated_globals(code: CodeType) -> Set[str]:
    """Code that changes a container may change any global that it does more with than `in`."""
    if not any(map(_mutates, steps := _steps(code))):
        return set()
    return {
        one.argval
        for one, following in itertools.pairwise(steps)
        if one.opname == "LOAD_GLOBAL" and following.opname != "CONTAINS_OP"
    }


def _mutates(step: dis.Instruction) -> bool:
    is_call = step.opcode in dis.hasname and step.argval in MUTATORS
    return is_call or step.opname in ("STORE_SUBSCR", "DELETE_SUBSCR")


@functools.lru_cache(maxsize=4096)
def returns_nothing(code: CodeType) -> bool:
    """True for a function that returns None on all its paths, and is no generator."""
    results = [
        previous if one.opname == "RETURN_VALUE" else one
        for previous, one in itertools.pairwise(_steps(code))
        if one.opname.startswith(("RETURN_", "YIELD_"))
    ]
    return all(one.opname.endswith("_CONST") and one.argval is None for one in results)


def has_import(code: CodeType) -> bool:
    """Much faster than `use_of`."""
    return dis.opmap["IMPORT_NAME"] in code.co_code[::2]


def inner(code: CodeType) -> list[CodeType]:
    """The functions and classes that are defined directly in `code`."""
    return [part for part in code.co_consts if isinstance(part, CodeType)]


def with_inner(code: CodeType) -> list[CodeType]:
    return [code, *(deeper for part in inner(code) for deeper in with_inner(part))]


def _steps(code: CodeType) -> list[dis.Instruction]:
    return [one for one in dis.get_instructions(code) if one.opname != "EXTENDED_ARG"]
