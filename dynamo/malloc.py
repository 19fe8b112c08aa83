"""Tunes the C library's allocator for a process through which chunks and pieces stream."""

import contextlib
import ctypes

_M_TRIM_THRESHOLD = -1
_M_MMAP_THRESHOLD = -3
_LARGEST_BUFFER_BYTES = 32 << 20
"""Larger buffers still return to the kernel at once."""


def keep_freed_memory(size_bytes: int) -> None:
    """Let malloc keep up to `size_bytes` free at the top of a heap. By default it returns large
    buffers to the kernel, which then clears new pages for each chunk and piece: see mallopt(3)."""
    with contextlib.suppress(OSError, AttributeError):  # only glibc has it
        mallopt = ctypes.CDLL(None).mallopt
        mallopt(_M_TRIM_THRESHOLD, size_bytes)
        mallopt(_M_MMAP_THRESHOLD, _LARGEST_BUFFER_BYTES)
