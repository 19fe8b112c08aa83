"""The cluster's cache of finished work (docs/guides/reuse.md). Only masters write it.

entries       the cache's keys and values in the store; read this first
store_cache   finds, restores and saves results for one run
eviction      lists, clears and evicts entries
keeper        schedules eviction on the leading master
fingerprinting
              asks a worker for the fingerprints of a job's code
"""
