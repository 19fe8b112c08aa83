"""Tracks the references to file chunks, and deletes the chunks that nothing refers to.

The chunks that one writer stores for one file are an *upload*. An upload is kept while a
path, a deleted file in the trash, a lease, the cache or a running job refers to it. The code
calls such a reference a *name*, and an upload without references *unnamed*.

Read `keys.py` first, then `naming.py` and `collector.py`. docs/internals/collector.md
explains why the collector can't miss a reference.
"""
