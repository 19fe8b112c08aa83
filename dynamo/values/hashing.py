"""BLAKE2b for short inputs. A node computes four such hashes for each copy that it writes."""

from collections.abc import Callable
from hashlib import blake2b


def hash_function(size_bytes: int, purpose: bytes = b"") -> Callable[[bytes], bytes]:
    """Return a hash function. Functions with different purposes give independent hashes.

    The function copies a prepared state, which takes a third less time than creating a new one.

    >>> hash_function(8, b"test")(b"a") == blake2b(b"a", digest_size=8, person=b"test").digest()
    True
    """
    new_state = blake2b(digest_size=size_bytes, person=purpose).copy

    def hashed(data: bytes) -> bytes:
        state = new_state()
        state.update(data)
        return state.digest()

    return hashed
