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


def joined(uses: Iterable[NameUse]) -> NameUse:
    return NameUse(*(set[str]().union(*parts) for parts in zip([()] * len(NameUse._fields), *uses)))


@functools.lru_cache(maxsize=4096)
def use_of(code: CodeType) -> NameUse:
    loads, stores, imports, aliases, pairs, operations = (set[str]() for _ in range(6))
    previous, has_imported = None, False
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
            owner = previous if isinstance(previous, str) else "?"
            pairs.add(f"{'' if one.opname == 'IMPORT_FROM' else owner}.{one.argval}")
        previous = one.argval[-1] if type(one.argval) is tuple and one.argval else one.argval
        has_imported = one.opname.startswith("IMPORT_")
    if "setattr" in loads:
        stores.update(text for text in code.co_consts if isinstance(text, str))
    return NameUse(loads, stores, imports, aliases, pairs, operations, set(_mutated(steps)))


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


def inner(code: CodeType) -> list[CodeType]:
    """The functions and classes that are defined directly in `code`."""
    return [part for part in code.co_consts if isinstance(part, CodeType)]


def with_inner(code: CodeType) -> list[CodeType]:
    return [code, *(deeper for part in inner(code) for deeper in with_inner(part))]


def _steps(code: CodeType) -> list[dis.Instruction]:
    return [one for one in dis.get_instructions(code) if one.opname != "EXTENDED_ARG"]
