"""Jobs that reuse each other's work, in the virtual cluster of the package above.

Here the data is real: files, pieces, parts and the cache are in one `MemoryStore`, and the master's
own code plans, publishes, cleans up, evicts and collects.
"""
