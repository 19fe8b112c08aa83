"""A node's storage: the `Disk` interface, its byte formats, and the storage engines.

Read `contract.py` first, then `local.py`.
"""
