"""Blocks system calls in a sandbox, with a seccomp filter for bubblewrap.

The filter is a classic BPF program, which the kernel runs at each system call of a sandboxed
process (seccomp(2)):

    program     := instruction ...
    instruction := code u16 | jump if true u8 | jump if false u8 | k u32    (struct sock_filter)

Namespaces don't isolate the kernel's keyrings, so a process could use the keys of its user
and login session. Nor do they isolate the sockets between a virtual machine and its host
(vsock(7)), so only the usual socket families are allowed. Tasks don't need the other blocked
calls, which have often been used to escape from sandboxes.
"""

import errno
import os
import socket
import struct
from collections.abc import Iterator
from contextlib import contextmanager

_MACHINES = ("x86_64", "aarch64")
_NUMBERS = {
    "add_key": (248, 217),
    "request_key": (249, 218),
    "keyctl": (250, 219),
    "perf_event_open": (298, 241),
    "bpf": (321, 280),
    "userfaultfd": (323, 282),
    "io_uring_setup": (425, 425),
    "io_uring_enter": (426, 426),
    "io_uring_register": (427, 427),
}
"""The blocked system calls, with their numbers on each architecture in `_MACHINES`."""
REFUSED = {
    machine: {call: numbers[index] for call, numbers in _NUMBERS.items()}
    for index, machine in enumerate(_MACHINES)
}
"""The numbers of the blocked system calls, by architecture and name."""
_SOCKET = {"x86_64": 41, "aarch64": 198}
"""The system call number of socket(2) on each architecture."""
_FAMILIES = (socket.AF_UNIX, socket.AF_INET, socket.AF_INET6, 16)
"""The allowed socket families. The last is netlink(7), which Python uses to list interfaces."""
_AUDIT_ARCH = {"x86_64": 0xC000003E, "aarch64": 0xC00000B7}
_X32_CALLS = 0x40000000
"""On x86_64 the numbers from here on are the system calls of the x32 ABI."""

_LOAD = 0x20
_IF_EQUAL = 0x15
_IF_AT_LEAST = 0x35
_RETURN = 0x06
# Field offsets in the filter's input (struct seccomp_data).
_NUMBER_AT = 0
_ARCH_AT = 4
_FIRST_ARGUMENT_AT = 16
# The filter's return values. `_REFUSE` is combined with an errno.
_ALLOW = 0x7FFF0000
_KILL_PROCESS = 0x80000000
_REFUSE = 0x00050000


def program(machine: str) -> bytes:
    """Return the filter for an architecture named as by uname(2), or b"" if it is unknown.

    >>> len(program("x86_64")) // 8, program("riscv64")
    (36, b'')
    """
    if machine not in REFUSED:
        return b""
    refused = [_refuse(_IF_EQUAL, number) for number in REFUSED[machine].values()]
    return b"".join(
        [
            _instruction(_LOAD, _ARCH_AT),
            _instruction(_IF_EQUAL, _AUDIT_ARCH[machine], if_true=1),
            _instruction(_RETURN, _KILL_PROCESS),  # 32-bit programs have other call numbers
            _instruction(_LOAD, _NUMBER_AT),
            _refuse(_IF_AT_LEAST, _X32_CALLS),
            *refused,
            _sockets(_SOCKET[machine]),
            _instruction(_RETURN, _ALLOW),
        ]
    )


def _refuse(condition: int, number: int) -> bytes:
    refusal = _instruction(_RETURN, _REFUSE | errno.ENOSYS)
    return _instruction(condition, number, if_false=1) + refusal


def _sockets(number: int) -> bytes:
    """Return instructions that restrict socket(2), system call `number`, to `_FAMILIES`."""
    allowed = [
        _instruction(_IF_EQUAL, family, if_false=1) + _instruction(_RETURN, _ALLOW)
        for family in _FAMILIES
    ]
    refusal = _instruction(_RETURN, _REFUSE | errno.EAFNOSUPPORT)
    checked = b"".join([_instruction(_LOAD, _FIRST_ARGUMENT_AT), *allowed, refusal])
    return _instruction(_IF_EQUAL, number, if_false=len(checked) // 8) + checked


def _instruction(code: int, k: int, if_true: int = 0, if_false: int = 0) -> bytes:
    return struct.pack("=HBBI", code, if_true, if_false, k)


@contextmanager
def opened() -> Iterator[list[int]]:
    """Yield a list with the file descriptor from which bubblewrap reads the seccomp filter.

    The list is empty if there is no filter for this architecture.
    """
    filter_program = program(os.uname().machine)
    if not filter_program:
        yield []
        return
    reading, writing = os.pipe()
    try:
        os.write(writing, filter_program)
        os.close(writing)
        yield [reading]
    finally:
        os.close(reading)
