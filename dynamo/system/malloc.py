"""Tunes the C library's allocator for a process through which chunks and pieces stream."""

import contextlib
import ctypes

_M_TRIM_THRESHOLD = -1
_M_MMAP_THRESHOLD = -3
_MAX_BUFFER_BYTES = 32 << 20
"""The size above which a freed buffer is still returned to the kernel at once."""


def keep_freed_memory(size_bytes: int) -> None:
    """Let malloc keep up to `size_bytes` of freed memory at the top of a heap, for reuse.

    By default malloc returns large buffers to the kernel, which must then zero new pages for
    each chunk and piece. See mallopt(3).
    """
    with contextlib.suppress(OSError, AttributeError):  # only glibc has mallopt
        mallopt = ctypes.CDLL(None).mallopt
        mallopt(_M_TRIM_THRESHOLD, size_bytes)
        mallopt(_M_MMAP_THRESHOLD, _MAX_BUFFER_BYTES)
