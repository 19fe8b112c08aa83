"""The status and summary of a run, which collect the findings of the other features.

Start with `summary` for the data, then `reporter`, which computes it.
"""
