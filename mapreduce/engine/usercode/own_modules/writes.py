"""Finds in a function's bytecode the variables and attributes that it changes, by their names."""

import dis
import functools
from collections.abc import Iterator
from types import CodeType
from typing import NamedTuple

from mapreduce.engine.usercode.shipping.imports import codes_in, loads_constant

CHANGING_METHODS = {"add", "append", "appendleft", "extend", "insert", "setdefault", "update"}


class Block(NamedTuple):
    """An outermost conditional branch of a function, or the whole function."""

    own: set[str]
    """The names that the block changes, except in its branches."""
    flags: set[str]
    """Those of `own` that are in a line with the constant True, or with a plain 1."""
    changed: set[str]
    used: set[str]


class _Write(NamedTuple):
    name: str
    op: dis.Instruction


@functools.lru_cache(maxsize=4096)
def modified_by(function: CodeType) -> set[str]:
    """Return the globals that a function assigns, and the names whose values it modifies."""
    writes = (write for code in codes_in(function) for write in _writes(code))
    return {write.name for write in writes if write.op.opname != "STORE_ATTR"}


@functools.lru_cache(maxsize=4096)
def blocks_of(function: CodeType) -> list[Block]:
    """Return the blocks of a function, and of the functions that it defines."""
    return [block for code in codes_in(function) for block in _blocks(code)]


def _blocks(code: CodeType) -> Iterator[Block]:
    ops = list(dis.get_instructions(code))
    writes = _writes(code)
    computing = {_line(op) for op in ops if "BINARY" in op.opname or "JUMP_IF" in op.opname}
    ones = (op for op in ops if loads_constant(op) and op.argval == 1)
    lines_with_true = {_line(op) for op in ones if op.argval is True or _line(op) not in computing}
    branches: list[range] = []
    for op in ops:
        is_inner = branches and op.offset in branches[-1]
        if "_IF_" in op.opname and op.argval > op.offset and not is_inner:
            branches.append(range(op.offset, op.argval))
    if code.co_name == "__init__":
        writes = _lazily_shared(ops, writes, branches)
    left = writes
    for offsets in (*branches, range(len(code.co_code))):
        own = [write for write in left if write.op.offset in offsets]
        left = [write for write in left if write.op.offset not in offsets]
        yield Block(
            own={write.name for write in own},
            flags={write.name for write in own if _line(write.op) in lines_with_true},
            changed={write.name for write in writes if write.op.offset in offsets},
            used={op.argval for op in ops if op.opcode in dis.hasname and op.offset in offsets},
        )


def _lazily_shared(
    ops: list[dis.Instruction], writes: list[_Write], branches: list[range]
) -> list[_Write]:
    """Return a constructor's conditional assignments, as in `if not Db.pool: Db.pool = Pool()`.

    Its other writes set up the new object, or register it.
    """
    roots = {_start(op) for op in ops if op.opname == "LOAD_GLOBAL" or op.argval == "__class__"}
    read = {op.argval for op in ops if op.opname == "LOAD_GLOBAL"}
    return [
        _Write(name, op)
        for name, op in writes
        if op.opname == "STORE_GLOBAL" or (op.opname == "STORE_ATTR" and _start(op) in roots)
        if name in read or any(op.offset in branch for branch in branches)  # `db = db or Db()`
    ]


def _writes(code: CodeType) -> list[_Write]:
    """Return the assigned globals and attributes, and the names in `a.b[k] = v` or `a.b.add(v)`.

    The latter are recognised by starting at the same line and column as the whole expression.
    """
    steps = [(op, _start(op)) for op in dis.get_instructions(code)]
    named = [(op, start) for op, start in steps if op.opcode in dis.hasname]
    changes = {start for op, start in steps if op.opname == "STORE_SUBSCR"}
    changes.update(start for op, start in named if op.argval in CHANGING_METHODS)
    writes = [
        _Write(op.argval, op)
        for op, start in named
        if start in changes or op.opname in ("STORE_GLOBAL", "STORE_ATTR")
    ]
    # In `setattr(a, "b", v)` and `globals()["b"] = v`, the name is the first string.
    lookups = [write.op for write in writes if write.name == "globals"]
    for lookup in lookups + [op for op, _ in named if op.argval == "setattr"]:
        rest = (op for op, _ in steps if op.offset > lookup.offset and _line(op) == _line(lookup))
        strings = [op for op in rest if op.opname == "LOAD_CONST" and type(op.argval) is str]
        writes += [_Write(op.argval, op) for op in strings[:1]]
    return writes


def _start(op: dis.Instruction) -> object:
    return op.positions and op.positions[::2]


def _line(op: dis.Instruction) -> int | None:
    return op.positions and op.positions.lineno
