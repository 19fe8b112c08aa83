"""The cluster's cache of finished work (docs/guides/reuse.md). Only masters write it.

entries       its keys and values in the store
store_cache   what one run finds, restores and saves
eviction      what is listed, cleared and evicted
keeper        when the leading master evicts
fingerprinting
              how it gets fingerprints from a worker
"""
