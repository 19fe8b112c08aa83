"""CRC-32 for records, chunks and blocks: the values of `zlib.crc32`, in a quarter of its time.

zlib-ng uses the processor's carry-less multiplication. For a few bytes, such as a key, it gains
nothing.

>>> hex(crc32(b"123456789"))
'0xcbf43926'
"""

from zlib_ng.zlib_ng import crc32

__all__ = ["crc32"]
