"""CRC-32 for records, chunks and blocks: the values of `zlib.crc32`, in a quarter of its time.

zlib-ng is faster because it uses the CPU's carry-less multiplication. It gains nothing on
short inputs such as keys.

>>> hex(crc32(b"123456789"))
'0xcbf43926'
"""

from zlib_ng.zlib_ng import crc32

__all__ = ["crc32"]
