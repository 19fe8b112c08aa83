"""The store's data structures and algorithms, which do no I/O and need only the standard library.

Read `versions.py` (version vectors) and `ring.py` (consistent hashing) first.
"""
