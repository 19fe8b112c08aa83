"""A simulation of jobs that reuse each other's results, built on `tests.simulation.jobs`.

Here the data is real: files, pieces, parts and the cache are in one `MemoryStore`, and the master's
own code plans, publishes, cleans up, evicts and collects.
"""
