"""Fingerprints of a job's code: all that its tasks can reach, as named digests.

They are taken from the loaded code, so they have the values that tasks see, however these were
computed. `steps` is the entry; `reach` follows functions and names, and `values` digests objects.
"""
