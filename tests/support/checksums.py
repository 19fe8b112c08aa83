"""Produce CRC-32 collisions, for tests of changes that a checksum can't detect."""


def with_the_same_crc(data: bytes) -> bytes:
    """Return different bytes with the same CRC-32, by XORing its polynomial into the first five."""
    polynomial = bytes.fromhex("410671db01")
    return bytes(a ^ b for a, b in zip(data, polynomial)) + data[len(polynomial) :]
